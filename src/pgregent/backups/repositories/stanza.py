"""The pgBackRest stanza into which a member archives. Functions raise Refused, Unavailable."""

import asyncio
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from pgregent.adapters.postgres.conf import auto_conf
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.backups.messages import StoredBackup
from pgregent.backups.repositories.pgbackrest import call_in
from pgregent.backups.repositories.repository import READ_TIMEOUT_S, run, scratch_dir
from pgregent.core.errors import Refused, Unavailable

TYPES = ("full", "diff", "incr")
"""A backup of one type also serves as one of the later types."""
_UNREADABLE = 99
"""The status of a repository that pgBackRest could not read."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Stanza:
    name: str
    system_id: str
    """That of the cluster which may archive here; empty if the stanza has not been created."""
    backups: tuple[StoredBackup, ...]
    """Oldest first, including those from before a major upgrade."""
    is_locked: bool = False
    """True while pgBackRest takes or expires a backup on this host."""

    def backups_of(self, system_id: str) -> list[StoredBackup]:
        return [backup for backup in self.backups if backup.system_id == system_id]

    def due_backup(self, due_times: Mapping[str, float]) -> str | None:
        """Return the type of backup to take now, given when each type was last due."""
        for rank, kind in enumerate(TYPES, 1):
            serving = (b for b in self.backups_of(self.system_id) if b.type in TYPES[:rank])
            if kind in due_times and all(b.finished_at < due_times[kind] for b in serving):
                return kind
        return None


def uses_pgbackrest(config: ServerConfig) -> bool:
    return call_in(config.parameters.get("archive_command", "")) is not None


def require_call(config: ServerConfig, log_level: str = "off") -> list[str]:
    """Return pgBackRest with the options of archive_command. The member's other commands do not
    count, because they may read the stanza of another cluster."""
    if (call := call_in(config.parameters.get("archive_command", ""))) is None:
        raise Refused(
            f"the archive_command of {config.name} is not a plain call of pgBackRest: set up "
            "pgBackRest as docs/backup.md describes"
        )
    return ["env", *call, f"--log-level-console={log_level}", "--log-level-stderr=error"]


async def read_stanza(config: ServerConfig, timeout: float = READ_TIMEOUT_S) -> Stanza:
    """Run `pgbackrest info`. An unreadable repository is an error, not an empty stanza."""
    argv = [*require_call(config), "--output=json", "info"]
    _require_no_override(config)
    async with scratch_dir(config) as scratch:
        output = scratch / "info"
        await run(config, argv, "`pgbackrest info` failed", output=output, timeout=timeout)
        try:
            return await asyncio.to_thread(lambda: parse_stanza(*json.loads(output.read_bytes())))
        except (ValueError, LookupError, TypeError) as error:
            raise Refused(f"could not parse the output of `pgbackrest info`: {error!r}") from error


def _require_no_override(config: ServerConfig) -> None:
    """In a copy, the overridden command may name the original's stanza, which has the same system
    identifier."""
    for name, raw in auto_conf.read_owned_settings(config.data_dir, ["archive_command"])[-1:]:
        altered = auto_conf.parse_settings(f"{name} = {raw}").get(name, "")
        if call_in(altered) != call_in(config.parameters[name]):
            raise Refused(
                f"ALTER SYSTEM overrides archive_command on {config.name}, so the configured "
                "stanza may be another cluster's: set the same command with `pgregent edit-config`",
                "foreign_archive",
            )


async def read_own_stanza(config: ServerConfig, system_id: str) -> Stanza:
    """Like `read_stanza`, but refuse the stanza of another cluster."""
    if (stanza := await read_stanza(config)).system_id not in ("", system_id):
        raise Refused(
            f"the stanza {stanza.name} belongs to another cluster: use another repository, or if "
            "that cluster is lost, restore it with `pgregent restore --original-is-gone`"
        )
    return stanza


def parse_stanza(info: Any) -> Stanza:
    """`info` is one entry of the output of `pgbackrest info`."""
    errors = [r["status"]["message"] for r in info["repo"] if r["status"]["code"] == _UNREADABLE]
    if errors and not info["backup"]:
        # The further lines of an object store's error are the headers of the request.
        raise Unavailable("pgBackRest's repository", " ".join(errors[0].split("***")[0].split()))
    clusters = {(db["id"], db["repo-key"]): str(db["system-id"]) for db in info["db"]}
    backups = tuple(
        StoredBackup(
            label=found["label"],
            type=found["type"],
            system_id=clusters[found["database"]["id"], found["database"]["repo-key"]],
            timeline=int((found["archive"]["stop"] or "0")[:8], 16),
            started_at=found["timestamp"]["start"],
            finished_at=found["timestamp"]["stop"],
            size=found["info"]["size"],
            has_checksum_errors=bool(found.get("error")),
        )
        for found in info["backup"]
    )
    is_locked = info["status"].get("lock", {}).get("backup", {}).get("held", False)
    return Stanza(
        name=info["name"],
        system_id=clusters[max(clusters)] if clusters else "",
        backups=backups,
        is_locked=is_locked,
    )
