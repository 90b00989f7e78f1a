"""Tests in the simulator that a crashed primary is demoted only once its sessions have ended."""

from dataclasses import replace

from tests.rigs.sim.story import Story


def test_a_demotion_ends_the_sessions_that_have_outlived_their_postmaster() -> None:
    """The new agent has not seen the postmaster exit, and the guard is slow to kill the rest."""
    story = Story(1, clients=False)
    node = story["n1"]
    server, guard = node.server, node.guard
    assert server is not None and guard is not None
    node.kill_agent()
    server.lose_postmaster()
    story.until("the guard has reaped the postmaster", lambda: server.told, 1.0)
    guard.proc.frozen += 1
    node.settings = replace(node.settings, is_standby_cluster=True)
    node.start_agent()
    story.until("the demotion", lambda: story.register.is_standby_cluster, 5.0)
    assert not server.alive, "a session can still commit in a standby cluster"
