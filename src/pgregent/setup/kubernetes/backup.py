"""Makes sure that a release's backups work as its values say. Functions raise Refused,
Unavailable."""

from contextlib import suppress
from functools import partial

from pgregent.common.messages.configuration import ReloadFile
from pgregent.common.utilities.superuser_sessions import SET_STATEMENTS
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.problem_kinds import FOREIGN_ARCHIVE
from pgregent.postgres.pgbackrest import calls as pgbackrest
from pgregent.postgres.pgbackrest.output import parse_info
from pgregent.postgres.pgbackrest.stanza import readable_stanza
from pgregent.setup.kubernetes.api_server import ProgramFailed
from pgregent.setup.kubernetes.chart_values import ChartValues
from pgregent.setup.kubernetes.configuration import (
    AGENT_S,
    read_from_agents,
    stanza_of,
    with_stanza,
)
from pgregent.setup.kubernetes.release import Members, NoRetry, Release
from pgregent.setup.kubernetes.secret_store import FORMER_STANZA, SecretStore
from pgregent.setup.kubernetes.written_keys import Config

_SCHEDULE = "/etc/pgregent/schedule.yml"
_FACTS = f"""
{SET_STATEMENTS}
SELECT system_identifier, NOT EXISTS (
    SELECT FROM pg_class WHERE oid >= 16384 UNION ALL SELECT FROM pg_database WHERE oid >= 16384
) FROM pg_control_system()
"""


def choose_stanza(
    release: Release, store: SecretStore, values: ChartValues, wanted: Config, *, has_backups: bool
) -> Config:
    """Return `wanted` with the cluster's stanza. A cluster that archives keeps its stanza, if the
    new one is another cluster's."""
    present = stanza_of(release.wait_for(read_from_agents).config)
    if present == release.name:
        release.retry(lambda: store.activate({FORMER_STANZA: present.encode()}))
    stanza = values.stanza or store.active[FORMER_STANZA].decode() or values.default_stanza
    if not has_backups:
        return wanted
    if present not in ("", stanza) and not values.restore_follows:
        # Without a primary, the new values may be the repair. The final check still follows.
        with suppress(Unavailable):
            members = release.members()
            system_id, _ = _identify(release, members)
            found = readable_stanza(parse_info(_info(release, stanza, members)))
            if not found.accepts(system_id):
                raise Refused(f"backup.stanza: {stanza} belongs to another cluster; choose another")
    return with_stanza(wanted, stanza)


def reload_schedule(release: Release, content: str, members: Members) -> None:
    """Have the agents read their file with the schedule, once it has this content."""
    for name in members.pods:
        if release.api.read_files(name, [_SCHEDULE]).decode() != content:
            raise Unavailable(f"pod {name}", "kubelet has not updated its schedule of backups yet")
    for name in members.pods:
        members.target.ask(name, ReloadFile(), AGENT_S)


def prepare_repository(release: Release, stanza: str, *, restore_follows: bool) -> None:
    """Create the stanza unless it exists, and check that WAL arrives there. A stanza of another
    cluster stays as it is."""
    system_id, is_empty = release.wait_for(partial(_identify, release))
    found = readable_stanza(parse_info(release.wait_for(partial(_info, release, stanza))))
    if found.accepts(system_id):
        if not all(repository.clusters for repository in found.repositories):
            release.wait_for(partial(_create_stanza, release, stanza))
        _check_archiving(release, stanza)
        return
    problem = f"the stanza {stanza} belongs to another cluster, so this one cannot archive"
    restore = f"`kubectl exec -it {release.name}-0 -- pgregent restore --original-is-gone`"
    if not (restore_follows and is_empty):
        raise Refused(
            f"backup: {problem}; choose another backup.stanza or repository. If that cluster is "
            f"lost, set backup.restore.follows for an empty cluster, and run {restore}"
        )
    release.steps.show(f"warning: {problem} until you run {restore}")


def _check_archiving(release: Release, stanza: str) -> None:
    """Run `pgbackrest check`. If the primary holds its WAL back, say so: pgBackRest does not."""
    primary = release.wait_for(lambda members: members.leader_status().name)
    try:
        release.api.execute(primary, pgbackrest.pod_argv(stanza, "check"))
    except Unavailable:
        status = release.wait_for(Members.leader_status)
        own = (member for member in status.members if member.name == status.name)
        for problem in (problem for member in own for problem in member.problems):
            if problem.kind == FOREIGN_ARCHIVE:
                raise Refused(_whose_archive(release, problem.text)) from None
        raise


def _whose_archive(release: Release, why: str) -> str:
    return (
        f"backup: {why}. If this cluster is the archive's owner or replaces it permanently, "
        f"run `kubectl exec -it {release.name}-0 -- pgregent claim-archive`, and then "
        "`helm upgrade`. If it is a copy, run `helm upgrade` with `--set backup.stanza=NAME`, for "
        "a stanza of its own"
    )


def _identify(release: Release, members: Members) -> tuple[str, bool]:
    """Return the cluster's system identifier, and whether it is empty."""
    primary = members.leader_status().name
    row = release.api.output(primary, ("psql", "-XAtqc", _FACTS, "postgres", "postgres"))
    system_id, is_empty = row.split()[-1].split(b"|")
    return system_id.decode(), is_empty == b"t"


def _info(release: Release, stanza: str, members: Members) -> bytes:
    return release.api.output(members.leader_status().name, pgbackrest.pod_info_argv(stanza))


def _create_stanza(release: Release, stanza: str, members: Members) -> None:
    """Create the stanza. The primary's agent may be doing so too, or hold its lock for a backup."""
    argv = pgbackrest.pod_argv(stanza, "stanza-create")
    try:
        release.api.execute(members.leader_status().name, argv)
    except Unavailable as failed:
        found = readable_stanza(parse_info(_info(release, stanza, members)))
        if all(repository.clusters for repository in found.repositories):
            return
        if isinstance(failed, ProgramFailed) and failed.exit_code == str(pgbackrest.IS_LOCKED):
            raise
        raise NoRetry(failed.port, failed.reason) from None
