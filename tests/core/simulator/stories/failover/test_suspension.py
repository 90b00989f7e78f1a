"""Tests in the simulator that the guard suspends only a primary, and that the agent does not
mistake a suspension for a failure."""

from dataclasses import replace

import pytest

from pgregent.core.effects import Deadline, Start, WriteRegister
from pgregent.core.events import Observed, RegisterRead
from pgregent.core.failover.election import with_election_cancelled
from pgregent.core.state import State
from pgregent.core.step import step
from pgregent.core.types.durable import Durable
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.settings import Settings
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.schema import Pgregent
from pgregent.member.config.timers import timing_settings
from tests.core.simulator.stories.failover.asynchronous_helpers import state_of
from tests.core.simulator.stories.faults.busy_and_refusing_helpers import N1, N2, OFFICE
from tests.rigs.sim.story import Story


def test_an_asynchronous_primary_keeps_its_sessions_after_a_freeze_within_the_tolerance() -> None:
    timing = timing_settings(Pgregent(), Dcs())
    timers = {key: getattr(timing, key) for key in ("silence_timeout", "isolation_timeout")}
    story = Story(clients=False, synchronous=False, standby_grace=1.0, **timers)
    server = story["n1"].server
    story["n3"].freeze()
    story.until("n1 drops n3", lambda: len(story.register.sync_sets) > 1, 5.0)
    story["n1"].freeze()
    story.dcs.away = True
    story.run(12.0)
    # The agent applies the new synchronous standby set before a reply has renewed the lease.
    story.isolate("n1", "peers")
    story["n1"].thaw()
    story.run(0.1)
    assert story.is_suspended("n1")
    assert state_of(story, "n1").why.code == "suspended"
    story.run(6.0)
    story.heal()
    story.run(2.0)
    story["n3"].thaw()
    story.well()

    assert story["n1"].server is server, story.transcript()


def test_an_asynchronous_primary_that_restarts_during_its_failover_runs_as_a_standby() -> None:
    story = Story(2, clients=False, synchronous=False)
    story["n1"].kill(silently=True)
    # Otherwise n1 wins the election itself.
    story["n1"].settings = replace(story["n1"].settings, nofailover=True)
    # n2 grants the new agent a heartbeat while the beginning of its election is on its way.
    story.dcs.lands_in = 0.015
    story.until("n2 begins an election", lambda: story.dcs.in_flight > 0, 3.0)
    story["n1"].start_agent()
    state = state_of(story, "n1")
    story.until("n1 starts as a standby", lambda: isinstance(state.running_effect, Start), 1.0)
    story.isolate("n1", "dcs")  # A write of n1 would prevent the election.
    story.until("the election", lambda: story.register.electing, 1.0)
    story.heal()
    story.primary_is("n2", 10.0)
    story.well()
    assert story["n1"].server.state is PgState.STANDBY

    assert story["n1"].guard.suspend_at is story["n1"].guard.deadline is None
    story.silent("suspended", "fenced")


def test_a_new_agent_reports_the_suspension_that_it_finds() -> None:
    story = Story(2, clients=False, synchronous=False)
    story["n1"].kill_agent()
    story.until("n1 is suspended", lambda: story.is_suspended("n1"), 2.0)
    story.isolate("n1", "peers", "dcs")
    story["n1"].start_agent()
    story.run(0.3)
    assert state_of(story, "n1").why.code == "suspended"
    story.heal()
    story.well()
    assert state_of(story, "n1").why.code == "primary"


def test_a_standby_that_an_older_agent_left_suspended_streams_again() -> None:
    story = Story(2, clients=False, synchronous=False)
    story["n2"].kill_agent()
    story["n2"].guard.set_suspend_at(story["n2"].clock())
    story.run(0.1)
    story["n2"].start_agent()
    story.until("n2 streams", lambda: state_of(story, "n2").postgres.streaming, 10.0)
    assert not story.is_suspended("n2")


@pytest.mark.parametrize(
    ("durable", "seen", "is_lifted"),
    [
        (Durable(incarnation=N1, register=OFFICE, promoted=1), Postgres(PgState.STANDBY), True),
        (
            Durable(incarnation=N1, register=OFFICE, promoted=1),
            Postgres(PgState.STARTING, starts_as_standby=True),
            True,
        ),
        (Durable(incarnation=N1, register=OFFICE, promoted=1), Postgres(PgState.STARTING), False),
        (Durable(incarnation=N1, register=OFFICE, promoting=1), Postgres(PgState.STANDBY), False),
        (Durable(incarnation=N2, register=OFFICE), Postgres(PgState.UNKNOWN), False),
    ],
    ids=["standby", "starting-standby", "starting-primary", "promoting", "unknown"],
)
def test_only_a_certain_standby_runs_without_a_deadline(
    durable: Durable, seen: Postgres, is_lifted: bool
) -> None:
    state = State.at_start(Settings(name=durable.incarnation.name), durable, 100.0, 1e9)
    effects = step(state, RegisterRead(OFFICE, 100.0), 100.0)
    effects += step(state, Observed(seen, 0), 100.1)
    assert (Deadline(at=None) in effects) == is_lifted


def test_a_write_of_an_asynchronous_primary_may_arrive_before_its_heartbeat() -> None:
    """It cancels only one election, so a second one would replace it and lose commits."""
    story = Story(2, clients=False, synchronous=False, silence_timeout=5.0)
    story.isolate("n1", "peers", "dcs", "sql", "probes")
    story.until("n2 votes", lambda: state_of(story, "n2").server.vote is not None, 4.0)
    cancelled = with_election_cancelled(story.register, "n1 is back")
    assert story.dcs.apply(WriteRegister(story.register.seq, cancelled))
    story.run(0.7)
    assert not story.register.electing
    story.until("another election", lambda: story.register.electing, 1.0)


def test_a_fault_just_after_a_change_of_standbys_begins_no_early_election() -> None:
    story = Story(clients=False, synchronous=False, silence_timeout=20.7, isolation_timeout=10.0)
    story["n3"].leave()
    story.until("n1 drops n3", lambda: story.rule() == "asynchronous replication to n2", 5.0)
    story.run(0.04)
    story["n1"].freeze()
    story.run(5.0)
    assert not story.register.electing
