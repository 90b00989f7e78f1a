"""Runs pgBackRest in the primary's pod, where the data directory is."""

import time
from collections.abc import Mapping

from pgregent.backups.decisions.archive_owner import may_back_up
from pgregent.backups.decisions.stanzas import Stanza
from pgregent.backups.repositories import pgbackrest
from pgregent.backups.repositories.pgbackrest_output import parse_info
from pgregent.backups.repositories.stanza import readable_stanza
from pgregent.config.cron import last_due
from pgregent.core.errors import Refused
from pgregent.kubernetes.release import Members, Release

FIND_PRIMARY_S = 300.0
_LATE_AFTER_S = 1800.0
"""Seconds for which a due backup is left to its own CronJob."""
_FACTS = """
SELECT system_identifier, NOT EXISTS (
    SELECT FROM pg_class WHERE oid >= 16384 UNION ALL SELECT FROM pg_database WHERE oid >= 16384
) FROM pg_control_system()
"""


def prepare_repository(release: Release) -> None:
    """Create the stanza unless it exists, and check that WAL arrives there. A stanza of another
    cluster stays as it is. Raises Refused, Unavailable."""
    system_id, is_empty = release.wait_for(lambda found: _identify(release, found))
    if may_back_up(_read_stanza(release), system_id):
        _run_pgbackrest(release, "stanza-create")
        _run_pgbackrest(release, "check")
        return
    problem = (
        f"the stanza {release.name} belongs to another cluster, so this one cannot archive; "
        "use another repository, or if that cluster is lost, restore it with "
        f"`kubectl exec -it {release.name}-0 -- pgregent restore --original-is-gone`"
    )
    if not is_empty:
        raise Refused(f"backup: {problem}")
    release.steps.show(f"warning: {problem}")


def _identify(release: Release, members: Members) -> tuple[str, bool]:
    """Return the cluster's system identifier, and whether it is empty."""
    primary = members.leader_status()["name"]
    row = release.api.output(primary, ("psql", "-XAtc", _FACTS, "postgres", "postgres"))
    system_id, is_empty = row.split()[-1].split(b"|")
    return system_id.decode(), is_empty == b"t"


def _read_stanza(release: Release) -> Stanza:
    argv = pgbackrest.pod_info_argv(release.name)
    info = release.wait_for(lambda found: release.api.output(found.leader_status()["name"], argv))
    return readable_stanza(parse_info(info))


def run_job(release: Release, kind: str, schedules: Mapping[str, str]) -> None:
    """Do the work of one of the chart's CronJobs. Raises Unavailable."""
    if kind == "test":
        pods = release.retry(lambda: release.pods("member"))
        # The command wants a standby, unless it is given a member.
        only_member = ("--member", *pods) if len(pods) == 1 else ()
        _run_on_primary(release, "pgregent", "backup", "test", *only_member)
    elif wanted := _missed_backup(release, schedules) if kind == "late" else kind:
        _run_on_primary(release, "pgregent", "backup", "run", f"--type={wanted}")


def _missed_backup(release: Release, schedules: Mapping[str, str]) -> str | None:
    due: dict[str, float] = {}
    for kind, schedule in schedules.items():
        try:
            due[kind] = last_due(schedule, time.time() - _LATE_AFTER_S)
        except ValueError:
            release.steps.show(
                f"warning: a missed backup of the schedule {schedule} is not made up"
            )
    stanza = _read_stanza(release)
    return None if stanza.is_locked else stanza.due_backup(due)


def _run_pgbackrest(release: Release, *arguments: str) -> None:
    _run_on_primary(release, *pgbackrest.pod_argv(release.name, *arguments))


def _run_on_primary(release: Release, *argv: str) -> None:
    release.api.execute(release.wait_for(lambda members: members.leader_status()["name"]), argv)
