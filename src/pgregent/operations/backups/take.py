"""The steps of a backup with pgBackRest. They block, and raise Refused, Unavailable.

pgBackRest's lock is local to a host, so it does not keep a former primary out of the repository:

- Its backup writes files in place. So only the primary that began a backup resumes it. Any other
  removes it, and uses a new directory. A backup with --no-resume also saves little for its own
  resumption, which is the price for each new primary's first backup.
- Its backup cannot end, and so cannot rewrite backup.info, once its server has stopped.
- `expire` removes every backup that is not in the backup.info that it has read, also a running
  one. So it is a command of its own, which only a primary with a valid lease starts.

A host that stalls in the midst of writing backup.info, or of expiring, can still remove its
successor's backup. The next survey notices that, and the schedule replaces the backup.
"""

from collections.abc import Mapping
from contextlib import suppress

from pgregent.common.utilities import state_files
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.archive.own_history import own_history
from pgregent.member.server.datadir.recovery import Progress
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.decisions import backup_plan
from pgregent.postgres.instance import Instance
from pgregent.postgres.pgbackrest.decisions.stanzas import Stanza, StoredBackup
from pgregent.postgres.pgbackrest.decisions.usable import Assessment
from pgregent.postgres.pgbackrest.mounts import remember_directory, require_new
from pgregent.postgres.pgbackrest.stanza import read_own_stanza, read_stanza, require_call
from pgregent.postgres.pgbackrest.survey import Surveyor
from pgregent.postgres.queries import archive as archive_queries

_MAX_RETENTION = 9999999
"""pgBackRest accepts no higher count, and recommends this one to keep all backups."""


async def prepare_stanza(instance: Instance, system_id: str, progress: Progress) -> Stanza:
    """Return the cluster's stanza, which is created if all repositories are new. If only some lack
    it, they may be empty mount points."""
    async with instance.local_session() as conn:
        # A copy that does not archive may have its original's system identifier and stanza.
        if (await archive_queries.status(conn)).mode == "off":
            raise Refused(
                f"archive_mode is off on {instance.name}, but a backup needs this cluster's own "
                "WAL archive: set it up as docs/backup.md describes"
            )
    if not (stanza := await read_own_stanza(instance, system_id)).system_id:
        await require_new(instance, stanza)
        progress(f"creating the stanza {stanza.name}")
        await require_call(instance).create_stanza()
        stanza = await read_stanza(instance)
    await remember_directory(instance, stanza)
    return stanza


async def take_backup(
    instance: Instance,
    system_id: str,
    found: Assessment,
    kind: str,
    progress: Progress,
    *,
    owner: str = "",
) -> tuple[StoredBackup, Mapping[str, str]]:
    """Back up into the repository that `found` describes, and expire nothing. Return the backup,
    and the retention for `expire`. A full backup gets the `owner`'s record, if one is given."""
    async with instance.local_session() as conn:
        # No other member has been the primary for as long as the timeline is the same.
        reign = f"{system_id}/{(await archive_queries.status(conn)).timeline}"
    marker = instance.state_dir / f"backup-begun-repo{found.key}.json"
    is_marked = may_resume = state_files.load(marker, str) == reign

    def on_copied(percent: int) -> None:
        nonlocal is_marked
        # Only now has pgBackRest removed the unfinished backup of a former primary.
        if not is_marked:
            is_marked = True
            with suppress(Refused):
                state_files.save(marker, reign)
        progress(f"copied {percent}% of the data to repo{found.key}")

    before = (await read_stanza(instance)).backups
    progress("waiting for the checkpoint with which the backup starts")
    kind = backup_plan.effective_type(found, kind)
    retention = await require_call(instance).backup(
        found.key, kind, on_copied, may_resume=may_resume, owner=owner if kind == "full" else ""
    )
    after = (await read_stanza(instance)).listed_in(found.key)
    if not (new := [backup.stored for backup in after if backup.stored not in before]):
        raise Unavailable("pgBackRest", "the repository does not list the new backup")
    return new[-1], retention


async def assess_for_expiry(
    config: ServerConfig, system_id: str, key: int, retention: Mapping[str, str]
) -> Assessment:
    """Assess one repository afresh, with those of its full backups on which `expire` relies."""
    stanza = (await read_own_stanza(config, system_id)).narrowed_to(key)
    own = await own_history(config, system_id, is_primary=True)
    count = backup_plan.fulls_to_check(stanza.backups, backup_plan.retention_count(retention))
    surveyor = Surveyor(before_changes=True, only_newest=True, sound_fulls=count)
    found = await surveyor.survey(config, stanza, own)
    return found[0] if found else Assessment(key=key, error="it is no longer configured")


async def expire(instance: Instance, found: Assessment, retention: Mapping[str, str]) -> None:
    """Apply the repository's retention, unless the operator has turned expire-auto off. `found` is
    a result of `assess_for_expiry`."""
    call = require_call(instance)
    if not await call.expires_automatically():
        return
    if configured := backup_plan.retention_count(retention):
        count = min(backup_plan.retention(found, configured), _MAX_RETENTION)
        retention = {**retention, "full": str(count)}
    await call.expire(found.key, retention)
