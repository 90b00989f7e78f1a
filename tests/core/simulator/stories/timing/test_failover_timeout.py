"""Tests in the simulator what `failover_timeout` tolerates, what it leaves alone, and that it can
change at any time."""

import pytest

from pgregent.core.reports.tolerance import silence_timeout
from tests.core.simulator.stories.failover.asynchronous_helpers import state_of
from tests.core.simulator.stories.faults.network_faults_helpers import (
    cluster,
    failover_time,
    is_unharmed,
    modes,
    sizes,
)
from tests.core.simulator.stories.operations.pause_helpers import pause, shut_down
from tests.core.simulator.stories.timing.failover_timeout_helpers import set_timeout
from tests.rigs.sim.story import Story
from tests.rigs.sim.why import ask_why

LONG = 20.7


def tolerant(members: int, mode: str, seconds: float = LONG) -> Story:
    story = cluster(members, mode)
    set_timeout(story, seconds)
    story.run(7.0)
    return story


@sizes
@modes
@pytest.mark.parametrize(("timeout", "seconds"), [(7.0, 6.0), (LONG, 19.9), (60.0, 50.0)])
@pytest.mark.parametrize("fault", ["freeze", "cut"])
def test_a_shorter_silence_ends_no_session(
    members: int, mode: str, timeout: float, seconds: float, fault: str
) -> None:
    story = tolerant(members, mode, timeout)
    server = story["n1"].server
    if fault == "freeze":
        story["n1"].freeze()
    else:
        story.isolate("n1")
    story.run(seconds)
    story["n1"].thaw()
    story.heal()
    story.run(1.0)
    story.acknowledges("n1")
    assert is_unharmed(story, server), story.transcript()
    if mode == "on":
        story.silent("suspect", "election", "rule")


@sizes
@modes
@pytest.mark.parametrize(("before", "after"), [(LONG, 2.0), (2.0, 9.0)])
def test_a_frozen_primary_is_replaced_after_the_newest_timeout(
    members: int, mode: str, before: float, after: float
) -> None:
    story = tolerant(members, mode, before)
    set_timeout(story, after)
    story.run(7.0)
    story.silent("suspect", "suspended", "election")
    assert silence_timeout(state_of(story, "n2")) == pytest.approx(after, abs=0.02)
    story["n1"].freeze()
    assert after - 0.3 < failover_time(story) < after + 1.0


@modes
def test_the_setting_takes_precedence_over_suspect_after(mode: str) -> None:
    story = cluster(3, mode)
    set_timeout(story, 2.0, suspect_after=4.5)
    story.run(7.0)
    story["n1"].freeze()
    assert 1.7 < failover_time(story) < 3.0


def test_lowering_the_timeout_ends_the_wait_for_a_lost_primary() -> None:
    story = tolerant(3, "on", 600.0)
    story["n1"].kill(silently=True)
    story.run(30.0)
    story.silent("election")
    agent = story["n2"].agent
    assert agent is not None and "failover_timeout=" in (ask_why(agent).reason or "")
    set_timeout(story, 5.0, "n2", "n3")
    assert failover_time(story) < 1.0


@sizes
@pytest.mark.parametrize("crash", ["kill_server", "kill"])
def test_a_crash_does_not_wait_for_the_timeout(members: int, crash: str) -> None:
    story = tolerant(members, "on")
    getattr(story["n1"], crash)()
    assert failover_time(story) < 0.6


@modes
@pytest.mark.parametrize(("seconds", "is_replaced"), [(3.8, False), (6.0, True)])
def test_a_hang_of_only_postgresql_is_tolerated_alike_in_both_modes(
    mode: str, seconds: float, is_replaced: bool
) -> None:
    story = tolerant(3, mode)
    process = story["n1"].server.proc
    process.frozen += 1
    story.run(seconds)
    story.world.thaw(process)
    story.run(8.0)
    assert (story.register.term > 1) is is_replaced, story.transcript()


def test_a_hung_disk_does_not_wait_for_the_timeout() -> None:
    story = tolerant(3, "on")
    story["n1"].hang_disk(True)
    assert failover_time(story) < 6.5


def test_commits_do_not_wait_longer_for_a_lost_standby() -> None:
    story = tolerant(2, "on")
    story["n2"].freeze()
    story.run(0.2)
    story.acknowledges("n1", within=2.0)


@pytest.mark.parametrize(("reconnect_after", "keeps_standby"), [(2.5, True), (7.0, False)])
def test_a_primary_that_returns_waits_for_its_standby_to_reconnect(
    reconnect_after: float, keeps_standby: bool
) -> None:
    """A walreceiver gives up on a paused host, and TCP delays its next connection."""
    story = tolerant(2, "on")
    standby = story["n2"].server
    assert standby is not None and standby.receiver is not None
    story.isolate("n1")
    story.run(5.0)
    standby.receiver.close()
    story.run(1.0)
    story.heal()
    story.isolate("n1", "sql")
    story.run(reconnect_after)
    assert story.register.sync_set.k == int(keeps_standby)


def test_a_write_that_a_freeze_interrupts_is_no_hung_disk() -> None:
    story = tolerant(3, "on")
    server = story["n1"].server
    story["n1"].hang_disk(True)
    story.run(1.2)
    story["n1"].freeze()
    story.run(6.0)
    story["n1"].thaw()
    story.run(0.8)
    story["n1"].hang_disk(False)
    assert is_unharmed(story, server), story.transcript()


def test_a_disk_that_still_hangs_after_a_freeze_is_given_up() -> None:
    story = tolerant(3, "on")
    story["n1"].hang_disk(True)
    story["n1"].freeze()
    story.run(6.0)
    story["n1"].thaw()
    assert failover_time(story) < 6.5


def test_a_primary_without_its_agent_is_replaced_after_the_timeout() -> None:
    story = tolerant(3, "on", 12.0)
    story.isolate("n1", "peers", "dcs")
    assert 11.7 < failover_time(story) < 13.0


@pytest.mark.parametrize(("informed", "expected"), [(("n1", "n2"), 9.0), (("n1",), 1.0)])
def test_a_failover_waits_for_the_timeouts_of_the_standbys_that_it_needs(
    informed: tuple[str, ...], expected: float
) -> None:
    story = cluster(3, "on")
    set_timeout(story, 9.0, *informed)
    story.run(1.0)
    assert {silence_timeout(state_of(story, name)) for name in ("n1", "n2", "n3")} == {expected}
    story["n1"].freeze()
    assert expected - 0.2 < failover_time(story) < expected + 1.0


def withheld(story: Story) -> list[str]:
    said = (who for _, who, what in story.world.trace if "withheld" in what)
    return sorted(said)


@modes
def test_a_pause_logs_the_failover_that_it_prevents(mode: str) -> None:
    story = tolerant(3, mode, 8.0)
    pause(story)
    story.run(7.0)
    for seconds, expected in ((6.0, []), (12.0, ["n2", "n3"])):
        story["n1"].freeze()
        story.run(seconds)
        story["n1"].thaw()
        story.run(3.0)
        assert withheld(story) == expected, story.transcript()
    shut_down(story, "n1")
    story.run(10.0)
    assert withheld(story) == ["n2", "n2", "n3", "n3"], story.transcript()
    story.silent("suspect", "election")
