"""pgBackRest accepts WAL of a new version only after `stanza-upgrade`."""

import re
import shlex
from pathlib import Path

from pgregent.adapters.postgres.process import tools
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.backups.repositories.pgbackrest import split_call
from pgregent.upgrade.steps.programs import Programs

_SHARED_OPTION = re.compile(r"--(no-)?(stanza|config|repo|pg\d|log-|lock-path)")
"""The options of archive-push that stanza-upgrade accepts, too."""
_TIMEOUT_S = 300.0


def _words(archive_command: str) -> tuple[list[str], list[str]] | None:
    """Like `split_call`, for a call of archive-push."""
    words = split_call(archive_command)
    return words if words is not None and "archive-push" in words[1] else None


def is_used(archive_command: str) -> bool:
    """True if this is a call of pgBackRest from which other calls can be derived."""
    return _words(archive_command) is not None


async def upgrade_stanza(config: ServerConfig, archive_command: str) -> None:
    """Run stanza-upgrade as `archive_command` runs archive-push. Raises Refused, Unavailable."""
    if (words := _words(archive_command)) is None:
        return
    options: list[str] = []
    shared = False
    for word in words[1]:
        if word.startswith("--"):
            shared = bool(_SHARED_OPTION.match(word))
        if shared and word != "archive-push" and "%p" not in word:
            options.append(word)
    command = shlex.join(["env", *words[0], *options, "--no-online", "stanza-upgrade"])
    await tools.run_command(
        tools.shell_argv(config.data_dir, command, {}),
        tools.data_dir_environment(config.data_dir),
        config.owner,
        output_file=config.state_dir / "stanza-upgrade.log",
        timeout=_TIMEOUT_S,
    )


async def why_unsupported(programs: Programs, archive_command: str, data_dir: Path) -> str:
    """Return pgBackRest's error for the stopped cluster in `data_dir`; empty if it has none. This
    uses a temporary repository."""
    if (words := _words(archive_command)) is None:
        return ""
    work = programs.work_dir
    ended = await programs.run(
        Path("env"),
        "sh",
        "-c",
        'exec env -i "PATH=$PATH" "$@"',
        "sh",
        words[0][-1],
        "--no-config",
        f"--repo1-path={work}/repo",
        f"--lock-path={work}",
        "--log-level-file=off",
        "--stanza=check",
        f"--pg1-path={data_dir}",
        "--no-online",
        "stanza-create",
    )
    return ended.output_tail if ended.code else ""
