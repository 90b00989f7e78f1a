"""Promotes the standby cluster beside its working upstream, and makes it a standby again."""

from pgregent.operations.drill.writers import Writers
from tests.scenario.consumers import TABLE
from tests.scenario.gated import LocalGate
from tests.scenario.system import System, say, wait_through_errors

_REHEARSED = "SELECT 1 FROM spaced WHERE token = 'rehearsed'"
_SUBSCRIBING = "SELECT 1 FROM pg_stat_activity WHERE backend_type LIKE 'logical replication%'"


def rehearse(system: System, gate: LocalGate, writers: Writers, options: list[str]) -> None:
    """A gate must keep its writer away from the promoted cluster, also if it starts meanwhile."""
    cluster = system.passive
    cluster.insist("promote-cluster", *options)
    primary = cluster.wait_passing("/primary")
    say(f"    {primary} is promoted")
    cluster.sql(primary, "INSERT INTO spaced VALUES ('rehearsed')")
    cluster.sql(primary, "SELECT pg_switch_wal()")
    rows = cluster.sql(primary, f"SELECT count(*) FROM {TABLE}")

    gate.check_serves(writers)
    gate.start()
    gate.check_serves(writers)
    assert cluster.sql(primary, f"SELECT count(*) FROM {TABLE}") == rows
    assert not cluster.sql(primary, _SUBSCRIBING), "the rehearsal runs production's subscription"
    problems = wait_through_errors("`why` answers", cluster.why)["members"][primary]["problems"]
    assert "rehearsal" in {one["kind"] for one in problems}, "the rehearsal is not reported"

    if system.by_archive:  # A rewind needs the upstream's servers.
        source = system.active.address
        cluster.insist("demote-cluster", "--host", source["host"], "--port", source["port"])
    else:
        cluster.insist("demote-cluster")
    system.wait_replayed(*system.running(cluster))
    for name in system.running():
        wait_through_errors(
            f"{name} lacks the rehearsal's row", lambda name=name: not system.sql(name, _REHEARSED)
        )
    if system.by_archive:
        system.follow(streaming=False)
