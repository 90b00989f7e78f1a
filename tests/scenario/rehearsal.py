"""Promotes the standby cluster beside its working upstream, and makes it a standby again."""

from pgregent.drill.writers import Writers
from tests.scenario.consumers import TABLE
from tests.scenario.gated import LocalGate
from tests.scenario.system import CLUSTER_SLOT, System, say, wait_through_errors

_REHEARSED = "SELECT 1 FROM spaced WHERE token = 'rehearsed'"


def rehearse(system: System, gate: LocalGate, writers: Writers, options: list[str]) -> None:
    """A gate must keep its writer away from the promoted cluster, also if it starts meanwhile."""
    cluster = system.passive
    cluster.use_archive(False)  # A restore would follow the rehearsal's timeline.
    cluster.insist("promote-cluster", *options)
    primary = cluster.wait_passing("/primary")
    say(f"    {primary} is promoted")
    cluster.sql(primary, "INSERT INTO spaced VALUES ('rehearsed')")
    rows = cluster.sql(primary, f"SELECT count(*) FROM {TABLE}")

    gate.check_serves(writers)
    gate.start()
    gate.check_serves(writers)
    assert cluster.sql(primary, f"SELECT count(*) FROM {TABLE}") == rows

    source = system.active.address
    slot = [] if system.by_archive else ["--primary-slot-name", CLUSTER_SLOT]
    cluster.insist("demote-cluster", "--host", source["host"], "--port", source["port"], *slot)
    system.wait_replayed(*system.running(cluster))
    for name in system.running():
        wait_through_errors(
            f"{name} lacks the rehearsal's row", lambda name=name: not system.sql(name, _REHEARSED)
        )
    cluster.use_archive(True)
    if system.by_archive:
        system.follow(streaming=False)
