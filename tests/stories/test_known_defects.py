"""The known defects of docs/benchmarks.md. Each story asserts the right outcome, and so fails.

Once a defect is fixed, remove the mark, move the story to the file of its subject, and delete the
defect's row in the manual.
"""

from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import replace

import pytest

from pgregent.config.dynamic import Dcs
from pgregent.config.schema import Pgregent
from pgregent.config.timers import timing_settings
from pgregent.core.effects import Start
from pgregent.core.events import RollBackUpgrade, StartUpgrade
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import FINISHED
from tests.sim.agent import SimAgent
from tests.sim.cluster import Cluster
from tests.sim.fake_postgres import Server
from tests.sim.sick_port import SickPort
from tests.stories.story import Story
from tests.stories.test_upgrade import NEW, OLD, stored


def defect(cause: str) -> pytest.MarkDecorator:
    return pytest.mark.xfail(raises=AssertionError, reason=cause)


@contextmanager
def setting_up() -> Generator[None]:
    """Fail the test if a check in this block fails: only the outcome is expected to be wrong."""
    try:
        yield
    except AssertionError as error:
        raise RuntimeError("the story did not reach the situation of its defect") from error


@pytest.fixture
def sick_servers(monkeypatch: pytest.MonkeyPatch) -> None:
    """The agents need logins for their steps, and see WAL arrive."""
    monkeypatch.setattr(Cluster, "port_class", SickPort)


def agent_of(story: Story, name: str) -> SimAgent:
    agent = story[name].agent
    assert agent is not None
    return agent


def server_of(story: Story, name: str) -> Server:
    server = story[name].server
    assert server is not None
    return server


def commit(story: Story) -> None:
    for _ in range(5):
        story.acknowledges("n1")
    story.run(0.1)


def await_poll(story: Story, name: str) -> None:
    """Run until this member's agent has polled its server, which it does twice a second."""
    state = agent_of(story, name).state
    last = state.postgres
    story.until(f"{name} polls its server", lambda: state.postgres is not last, 1.0)


@defect("the standby suspects the primary without asking whether WAL came since its last poll")
@pytest.mark.usefixtures("sick_servers")
def test_a_primary_at_its_cpu_limit_stays_while_its_wal_arrives() -> None:
    with setting_up():
        story = Story(2, clients=False, suspect_after=0.7)
        story["n1"].throttled_since = story.now
        story.run(3.0)
        await_poll(story, "n2")
        story.run(0.2)
        stalled = agent_of(story, "n1").proc
        stalled.frozen += 1
        # The clients commit from just after the standby's last poll before suspect_after ends.
        await_poll(story, "n2")
        for _ in range(20):
            story.cluster.write("n1", lambda: None)
            story.run(0.05)
        assert story.checker.acked
        story.world.thaw(stalled)
        story.well()

    assert story.register.term == 1, story.transcript()


@defect("a step that fails on the suspended server makes the agent stop renewing the lease")
def test_an_asynchronous_primary_keeps_its_sessions_after_a_freeze_within_the_tolerance() -> None:
    with setting_up():
        timing = timing_settings(Pgregent(), Dcs())
        timers = {key: getattr(timing, key) for key in ("silence_timeout", "isolation_timeout")}
        story = Story(clients=False, synchronous=False, standby_grace=1.0, **timers)
        server = server_of(story, "n1")
        story["n3"].freeze()
        story.until("n1 drops n3", lambda: len(story.register.rules) > 1, 5.0)
        story["n1"].freeze()
        story.dcs.away = True
        story.run(12.0)
        # The agent applies the new synchronous standby set before a reply has renewed the lease.
        story.isolate("n1", "peers")
        story["n1"].thaw()
        story.run(0.1)
        assert story.is_suspended("n1")
        story.heal()
        story.run(2.0)
        story["n3"].thaw()
        story.well()

    assert story["n1"].server is server, story.transcript()


@defect("the repair of WAL needs a login, and the lock's release lies behind the damaged record")
@pytest.mark.usefixtures("sick_servers")
def test_a_standby_with_a_locked_catalog_damaged_wal_and_a_new_agent_recovers() -> None:
    with setting_up():
        story = Story(2, clients=False)
        primary, standby = server_of(story, "n1"), server_of(story, "n2")
        primary.holds_lock = True
        commit(story)
        standby.blocked = True
        commit(story)
        story["n2"].damage_wal()
        primary.holds_lock = False
        commit(story)
        story["n2"].kill_agent()
        standby.end_readers()
        assert standby.is_locked and standby.is_stuck
        story["n2"].start_agent()
        problem = story.cluster.settle(45.0)
        assert not story.checker.violations

    assert not problem, story.transcript()


@defect("the elected member has lost WAL, and the synchronous standby set names no other")
def test_the_cluster_gets_a_primary_if_the_elected_standby_crashes_with_damaged_wal() -> None:
    with setting_up():
        story = Story(2, clients=False)
        standby = server_of(story, "n2")
        standby.blocked = True
        commit(story)
        story["n2"].damage_wal()
        server_of(story, "n1").die("killed")
        story.until("n2 is elected", lambda: story.register.primary.name == "n2", 3.0)
        story.run(0.3)
        assert standby.state is PgState.STANDBY
        standby.die("killed")
        story.run(45.0)
        assert story["n1"].disk.damaged < 0, "n1 has an intact copy of every commit"

    assert story.serves("n1") or story.serves("n2"), story.transcript()


@defect("the guard gets a time of suspension for the standby, and no later step withdraws it")
def test_an_asynchronous_primary_that_restarts_during_its_failover_runs_as_a_standby() -> None:
    with setting_up():
        story = Story(2, clients=False, synchronous=False)
        story["n1"].kill(silently=True)
        # Otherwise n1 wins the election itself.
        story["n1"].settings = replace(story["n1"].settings, nofailover=True)
        # n2 grants the new agent a heartbeat while the beginning of its election is on its way.
        story.dcs.lands_in = 0.015
        story.until("n2 begins an election", lambda: story.dcs.in_flight > 0, 3.0)
        story["n1"].start_agent()
        state = agent_of(story, "n1").state
        story.until("n1 starts as a standby", lambda: isinstance(state.pg, Start), 1.0)
        story.isolate("n1", "dcs")  # A write of n1 would prevent the election.
        story.until("the election", lambda: story.register.electing, 1.0)
        story.heal()
        story.primary_is("n2", 10.0)
        story.run(20.0)
        assert server_of(story, "n1").state is PgState.STANDBY

    assert not story.is_suspended("n1"), story.transcript()


@defect("a member whose server runs on the version of the rollback skips the removal of its copy")
def test_a_member_whose_agent_missed_an_upgrade_and_its_rollback_removes_its_new_cluster() -> None:
    with setting_up():
        story = Story(clients=False)
        agent_of(story, "n1").post(StartUpgrade(story.register.seq, "/new/bin", NEW, kept="n3"))
        story.until("the upgrade", lambda: story.register.committed_upgrade is not None, 30.0)
        story["n2"].kill_agent()
        assert story["n2"].files.complete
        story.run(2.0)
        agent_of(story, "n3").post(RollBackUpgrade(stored(story).id, "/old/bin", OLD))
        story.primary_is("n3", 15.0)
        story.until("the rollback is complete", lambda: stored(story).phase == FINISHED, 10.0)
        story["n2"].start_agent()
        story.run(20.0)
        assert server_of(story, "n2").receiver is not None

    assert not story["n2"].files.plan, story.transcript()
