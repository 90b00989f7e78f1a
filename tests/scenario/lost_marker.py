"""Deletes the marker of a stopped standby's tablespace, and declares the disk to be right."""

from pgregent.core.types.problem_kinds import STORAGE_MISSING
from tests.scenario.system import Cluster, System, say, wait_through_errors


def lose_marker_and_trust(system: System, cluster: Cluster, standby: str) -> None:
    """The standby must wait, and continue with its own data after `pgregent disks --trust`."""
    host = cluster.base / standby
    say(f"    of {standby}")
    system.wait_replayed(standby)
    cluster.stop(standby)
    data = (host / "data").stat().st_ino
    for link in host.glob("data/pg_tblspc/*"):
        # The link has the path of the member's own mount namespace.
        location = host / "tablespace" / link.readlink().relative_to(cluster.machine.tablespace)
        for marker in location.glob("pgsql_tmp.pgregent-*"):
            marker.unlink()
    cluster.start(standby)
    wait_through_errors(
        f"{standby} reports its lost marker",
        lambda: STORAGE_MISSING in cluster.warnings().get(standby, ()),
    )
    assert cluster.node(standby).postmaster is None, f"{standby} runs without its marker"
    cluster.insist("disks", "--trust", standby)
    system.wait_replayed(standby)
    assert (host / "data").stat().st_ino == data, f"{standby} was cloned"
