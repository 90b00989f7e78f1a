"""Runs pgBackRest in the primary's pod, where the data directory is."""

import json

from pgregent.core.errors import Refused
from pgregent.kubernetes.release import Members, Release

FIND_PRIMARY_S = 300.0
_FACTS = """
SELECT system_identifier, NOT EXISTS (
    SELECT FROM pg_class WHERE oid >= 16384 UNION ALL SELECT FROM pg_database WHERE oid >= 16384
) FROM pg_control_system()
"""


def prepare_repository(release: Release) -> None:
    """Create the stanza unless it exists, and check that WAL arrives there. A stanza of another
    cluster stays as it is. Raises Refused, Unavailable."""
    system_id, is_empty, of_stanza = release.wait_for(lambda found: _compare(release, found))
    if of_stanza in (None, system_id):
        _run_pgbackrest(release, "stanza-create")
        _run_pgbackrest(release, "check")
        return
    problem = (
        f"the stanza {release.name} belongs to another cluster, so this one cannot archive; "
        f"restore that cluster with `kubectl exec -it {release.name}-0 -- pgregent restore`, or "
        "use another repository"
    )
    if not is_empty:
        raise Refused(f"backup: {problem}")
    release.steps.show(f"warning: {problem}")


def _compare(release: Release, members: Members) -> tuple[int, bool, int | None]:
    """Return the cluster's system identifier, whether it is empty, and that of the stanza."""
    primary = members.leader_status()["name"]
    row = release.api.output(primary, ("psql", "-XAtc", _FACTS, "postgres", "postgres"))
    system_id, is_empty = row.split()[-1].split(b"|")
    quiet = ("--log-level-console=off", "--log-level-stderr=off", "--output=json")
    info = release.api.output(primary, ("pgbackrest", f"--stanza={release.name}", *quiet, "info"))
    clusters = [cluster for stanza in json.loads(info) for cluster in stanza["db"]]
    newest = max(clusters, key=lambda cluster: cluster["id"], default=None)
    return int(system_id), is_empty == b"t", newest and newest["system-id"]


def back_up(release: Release, kind: str) -> None:
    """Raises Unavailable."""
    _run_pgbackrest(release, f"--type={kind}", "backup")


def _run_pgbackrest(release: Release, *arguments: str) -> None:
    primary = release.wait_for(lambda members: members.leader_status()["name"])
    options = (f"--stanza={release.name}", "--log-level-console=info")
    release.api.execute(primary, ("pgbackrest", *options, *arguments))
