"""Tests the configuration of a member that has no data yet.

The configuration may name files in the data directory, such as a certificate or an `@file` of
pg_hba.conf. A clone or a restore brings them, so their absence is no error until then.
PostgreSQL stops at a missing certificate or include, so later errors show only with the data.
"""

import os
import re
from dataclasses import dataclass
from pathlib import Path

from pgregent.member.server.conf import dry_run
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.instance import Directories

_MISSING = re.compile(
    r"could not (?:open (?:secondary authentication file \"[^\"]*\" as|file|directory"
    r"|configuration (?:file|directory))|(?:load|access) [\w ]*(?:certificate|key|list) "
    r"(?:file|directory)) \"([^\"]*)\": No such file or directory"
    r"(?:; (?:entry|line) \d+ of [^;]*)*(?:; |$)"
)
"""Matches PostgreSQL's message about such a file, with its context. It does not match a library."""
_FOLLOW_ON = re.compile(r"could not load \S*pg_hba\.conf")


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    error: str
    """Why PostgreSQL would not start, even with the awaited files; empty if nothing shows that."""
    awaited: frozenset[Path] = frozenset()


def has_data(dirs: Directories) -> bool:
    return os.path.exists(dirs.data_dir / "PG_VERSION")


def separate(error: str, data_dir: Path) -> Outcome:
    """Take the messages about missing files in `data_dir` out of PostgreSQL's `error`."""
    data = Path(os.path.realpath(data_dir))
    awaited: set[Path] = set()

    def unless_awaited(message: re.Match[str]) -> str:
        file = Path(os.path.realpath(data / message[1]))
        if not file.is_relative_to(data):
            return message[0]
        awaited.add(file)
        return ""

    rest = _MISSING.sub(unless_awaited, error).removesuffix("; ")
    is_explained = bool(awaited) and _FOLLOW_ON.fullmatch(rest) is not None
    return Outcome(error="" if is_explained else rest, awaited=frozenset(awaited))


async def try_start(config: ServerConfig) -> Outcome:
    """Make a trial start. A member that has data awaits no files."""
    had_data = has_data(config)
    error = await dry_run.find_start_error(config)
    return Outcome(error=error) if had_data else separate(error, config.data_dir)


async def find_start_error(config: ServerConfig, *, is_new: bool = False) -> str:
    """Return why PostgreSQL would not start once the member has its data; empty if nothing shows
    that. `is_new`: the cluster does not exist yet, so its data may come from initdb."""
    outcome = await try_start(config)
    uses_initdb = (
        is_new and config.bootstrap.restoration is None and config.upstream_cluster is None
    )
    if outcome.error or not (uses_initdb and outcome.awaited):
        return outcome.error
    return (
        f"{min(outcome.awaited)} does not exist, and a new cluster's data directory will not have "
        "it; keep the file elsewhere, unless this member is to clone it from an existing cluster"
    )
