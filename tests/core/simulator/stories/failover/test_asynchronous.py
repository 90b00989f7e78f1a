"""Uses the simulator to test failovers with asynchronous replication, where commits wait for no
standby and may be lost."""

from dataclasses import replace

import pytest

from pgregent.core.errors import Unavailable
from pgregent.core.types.observation import PgState
from tests.core.simulator.stories.failover.asynchronous_helpers import lag, settle_on, state_of
from tests.rigs.sim.port import Port
from tests.rigs.sim.story import Story
from tests.rigs.sim.world import Work


def reported_state(story: Story) -> PgState | None:
    """Return the state of n1's server in the last heartbeat that n2 received."""
    record = state_of(story, "n2").peer("n1").record
    return record.state if record is not None else None


def test_a_host_crash_fails_over_after_the_lease() -> None:
    story = Story(3, synchronous=False, lease=2.0, short_lease=False)
    assert story.rule() == "asynchronous replication to n2, n3"
    story["n1"].kill(silently=True)
    took = story.until("n2 or n3 serves", lambda: story.serves("n2") or story.serves("n3"), 6.0)
    assert 2.0 < took < 1.0 + 2.0 + 1.0
    story["n1"].start_agent()
    story.well()


def test_nothing_is_lost_while_the_old_primarys_agent_lives() -> None:
    story = Story(3, synchronous=False, lease=2.0)
    story.block("sql", "n1", "n2")
    story.block("sql", "n1", "n3")
    story.run(0.5)
    story.acknowledges("n1")
    before = dict(story.checker.newest_acked)
    story["n1"].kill_server()
    story.until("n2 or n3 serves", lambda: story.serves("n2") or story.serves("n3"), 1.5)
    story.heal()
    story.well()
    assert all(story.checker.newest_acked[t] == r or t == 1 for t, r in before.items())
    assert story.checker.newest_acked[1].lsn >= before[1].lsn


def test_no_member_takes_over_with_more_lag_than_the_limit() -> None:
    story = Story(2, synchronous=False, lease=2.0, maximum_lag=500)
    lag(story, "n2")
    story["n1"].kill(silently=True)
    story.run(10.0)
    assert not story.serves("n2")
    assert state_of(story, "n2").why.code == "lag_blocks_failover"
    story.heal()
    story["n1"].start_agent()
    story.well()


def test_a_primarys_last_reported_lsn_counts_after_its_postgres_died() -> None:
    story = Story(2, synchronous=False, lease=2.0, maximum_lag=500)
    lag(story, "n2")
    story["n1"].kill_server()
    story.until("n2 hears of it", lambda: reported_state(story) is PgState.STOPPED, 1.0)
    story["n1"].kill(silently=True)
    story.run(12.0)
    assert not story.serves("n2")


def test_the_wal_of_an_earlier_primary_hides_no_lag() -> None:
    story = Story(3, synchronous=False, lease=2.0, maximum_lag=1000)
    story.isolate("n1")
    for _ in range(300):
        story.cluster.write("n1", lambda: None)
    story.until("another serves", lambda: story.serves("n2") or story.serves("n3"), 8.0)
    new, late = ("n2", "n3") if story.serves("n2") else ("n3", "n2")
    story.run(1.0)
    story.block("sql", new, late)
    for _ in range(25):
        story.acknowledges(new)
    story.run(0.7)  # The standbys learn of this WAL with the heartbeat after the next poll.
    blocked = story.world.net.blocked
    blocked -= {way for way in blocked if "n1" in way and new not in way}
    story[new].kill(silently=True)
    story.run(15.0)
    assert not story.serves(late)


@pytest.mark.parametrize("seed", range(1, 5))
def test_reading_the_election_does_not_renew_the_primarys_lease(seed: int) -> None:
    """n1 is cut off from its peers, and also from the DCS once it has read about the election."""
    story = Story(3, seed=seed, synchronous=False, lease=5.0, short_lease=False)
    story.isolate("n1")
    story.run(4.2)
    story.world.net.blocked -= {("dcs", "n1", "dcs"), ("dcs", "dcs", "n1")}
    reads = lambda: state_of(story, "n1").register  # noqa: E731
    story.until("n1 reads", lambda: (r := reads()) is not None and r.electing, 2.0)
    story.isolate("n1", "dcs")
    story.run(8.0)


def test_a_primary_whose_guard_is_dead_is_not_taken_for_stopped() -> None:
    story = Story(3, synchronous=False, lease=2.0)
    story["n1"].kill_agent()
    story["n1"].kill_guard()
    story.run(12.0)
    assert not story.serves("n2") and not story.serves("n3")
    assert state_of(story, "n2").why.code == "old_primary_runs"
    story["n1"].start_agent()
    story.well()


@pytest.mark.parametrize("seed", range(1, 4))
def test_a_shorter_lease_counts_once_the_guard_has_it(seed: int) -> None:
    """The mode and the lease change at once; then n1's agent dies, and n1 is cut off."""
    story = Story(3, seed=seed, lease=10.0, suspect_after=0.5)
    settle_on(story, synchronous=False, lease=2.0)
    server = story["n1"].server
    assert server is not None
    story.until("commits do not wait", lambda: not server.flag and not server.names_text, 5.0)
    story["n1"].kill_agent(silently=True)
    story.isolate("n1")
    story.run(12.0)


def test_the_old_primary_elects_no_member_before_it_has_voted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Finding the end of WAL takes longer than the lease."""
    read_wal_end = Port.read_wal_end

    def slowly(self: Port, round_: int) -> Work:
        yield 3.0
        return (yield from read_wal_end(self, round_))

    monkeypatch.setattr(Port, "read_wal_end", slowly)
    story = Story(2, synchronous=False, lease=2.0)
    lag(story, "n2")
    end = story["n1"].disk.end
    story["n1"].kill_server()
    story.primary_is("n2", within=30.0)
    assert story.register.terms[-1].start >= end
    story.heal()
    story.well()


def test_the_old_primary_comes_back_from_a_snapshot_during_the_election() -> None:
    story = Story(3, synchronous=False, lease=2.0)
    snapshot = story["n1"].snapshot()
    story.run(3.0)
    story["n1"].kill(silently=True)
    story["n1"].restore(snapshot)
    story["n1"].start_agent()
    story.run(1.5)
    story.dcs.away = True
    story.run(2.5)
    story.heal()
    story.well(90.0)


def test_a_candidate_first_catches_up_from_an_ineligible_standby() -> None:
    story = Story(3, synchronous=False, lease=2.0, maximum_lag=500)
    story["n3"].settings = replace(story["n3"].settings, nofailover=True)
    state_of(story, "n3").settings = story["n3"].settings
    story.run(1.0)
    lag(story, "n2")
    end = story["n1"].disk.end
    story["n1"].kill(silently=True)
    story.primary_is("n2", within=15.0)
    assert story.register.terms[-1].start >= end - 500


def test_the_register_records_whose_wal_may_hold_the_only_copy() -> None:
    """The old primary's WAL is kept even if the mode has changed when it comes back."""
    story = Story(3, synchronous=False, lease=2.0)
    story["n1"].kill(silently=True)
    story.until("another serves", lambda: story.serves("n2") or story.serves("n3"), 6.0)
    assert [term.lossy for term in story.register.terms] == [False, True]
    story["n1"].start_agent()
    story.well()


def test_a_primary_without_dcs_goes_on_while_all_standbys_answer() -> None:
    story = Story(3, synchronous=False, lease=2.0)
    story.dcs.away = True
    story.run(6.0)
    story.acknowledges("n1")
    story.isolate("n3", "peers")
    story.until("n1 stops", lambda: not story.serves("n1"), 4.0)
    story.heal()
    story.well()


def test_a_primary_that_reaches_the_dcs_is_left_alone() -> None:
    story = Story(3, synchronous=False, lease=2.0)
    story.isolate("n1", "peers", "sql")
    story.run(10.0)
    assert story.register.term == 1
    story.heal()
    story.well()


def test_the_mode_changes_both_ways() -> None:
    story = Story(3, lease=2.0)
    for waits, rule in ((False, "asynchronous replication to n2, n3"), (True, "ANY 1 (n2, n3)")):
        settle_on(story, synchronous=waits)
        story.until(rule, lambda rule=rule: story.rule() == rule, 3.0)
        story.acknowledges("n1")
    story.well()


def test_an_agent_is_restarted_on_a_busy_machine() -> None:
    story = Story(3, synchronous=False, lease=2.0)
    story["n1"].restart_agent(after=15.0)
    story.run(12.0)
    assert story["n1"].server is not None
    story.well()
    assert story.register.term == 1


def test_a_primary_whose_server_died_is_reelected_only_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """No standby can catch up. They ignore what n1 reported about its server earlier."""

    def fail(self: Port, *_: object) -> Work:
        yield 0.1
        raise Unavailable("peer", "its disk does not answer")

    monkeypatch.setattr(Port, "complete_wal", fail)
    story = Story(3, synchronous=False, lease=2.0)
    for name in ("n2", "n3"):
        lag(story, name)
    story["n1"].kill_server()
    story.until("an election", lambda: story.register.electing, 2.0)
    story.run(0.1)
    story.chapter()
    story.primary_is("n1", within=15.0)
    story.silent("suspect")
    story.heal()
    story.well()


def test_a_standby_that_lacks_nothing_waits_for_no_other() -> None:
    """n2 may not be the primary, and has no more WAL than n3."""
    story = Story(3, synchronous=False, lease=2.0, clients=False)
    state_of(story, "n2").settings = replace(state_of(story, "n2").settings, nofailover=True)
    story.run(1.0)
    story["n1"].kill(silently=True)
    story.primary_is("n3", within=1.0 + 2.0 + 1.0)
