"""Tests in the simulator how a cluster treats a server that answers its agent, but cannot commit,
accept sessions or be promoted."""

import pytest

from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.reports.explain import failover_candidates
from pgregent.core.reports.forecast import forecasts
from pgregent.core.types.observation import Fault, Problem
from pgregent.core.types.problem_kinds import DURABILITY_REDUCED
from tests.rigs.sim.story import Story

SESSIONS_FAIL = Fault(text="every new session fails", seconds=5.0, of_disk=False)


def replaced(story: Story, within: float) -> None:
    story.until("a standby serves", lambda: story.serves("n2") or story.serves("n3"), within)


@pytest.mark.parametrize("synchronous", [True, False])
def test_a_primary_whose_disk_hangs_is_replaced(synchronous: bool) -> None:
    story = Story(synchronous=synchronous)
    story["n1"].hang_disk(True)
    replaced(story, 7.0 if synchronous else 12.0)
    story["n1"].hang_disk(False)
    story.well()


def test_a_short_stall_causes_no_failover() -> None:
    story = Story()
    story["n1"].hang_disk(True)
    story.run(4.0)
    story["n1"].hang_disk(False)
    story.well()
    story.silent("suspect", "election")


@pytest.mark.parametrize("seed", range(1, 4))
def test_storage_that_hangs_for_all_changes_nothing(seed: int) -> None:
    story = Story(seed=seed)
    for name in ("n1", "n2", "n3"):
        story[name].hang_disk(True)
    story.run(8.0)
    for name in ("n2", "n3", "n1"):
        story[name].hang_disk(False)
        story.run(0.5)
    story.well()
    story.silent("suspect", "election")


def test_commits_do_not_wait_long_for_a_standby_whose_disk_hangs() -> None:
    story = Story(2)
    story["n2"].hang_disk(True)
    story.acknowledges("n1", within=2.5)
    story["n2"].hang_disk(False)
    story.well()


def test_a_primary_whose_sessions_fail_steps_down() -> None:
    story = Story()
    story.observes("n1", fault=SESSIONS_FAIL)
    replaced(story, 2.0)
    story.well()


@pytest.mark.parametrize(("nodes", "name"), [(1, "n1"), (2, "n2")])
def test_without_a_candidate_a_server_whose_sessions_fail_is_restarted(
    nodes: int, name: str
) -> None:
    story = Story(nodes)
    starts = story[name].starts
    story.observes(name, fault=SESSIONS_FAIL)
    story.until("it starts again", lambda: story[name].starts > starts, 3.0)
    story.well()
    assert story.register.term == 1


def test_a_primary_stays_while_a_restart_does_not_cure_its_standbys() -> None:
    story = Story(clients=False)
    starts, standbys = story["n1"].starts, (story["n2"], story["n3"])

    def infect() -> bool:
        for node in standbys:
            if node.server is not None:
                story.observes(node.name, fault=SESSIONS_FAIL)
        return False

    infect()
    story.cluster.run(3.0, infect)
    story.observes("n1", fault=SESSIONS_FAIL)
    story.cluster.run(20.0, infect)
    assert (story["n1"].starts, story.register.term) == (starts, 1)
    story.silent("election")
    story.until("it follows a cured standby's example", lambda: story["n1"].starts > starts, 70.0)
    story.well()


def test_a_server_is_not_restarted_for_a_fault_that_would_outlast_that() -> None:
    story = Story(1, clients=False)
    story.observes(
        "n1", fault=Fault(text="sessions fail", seconds=5.0, of_disk=False, restart_helps=False)
    )
    story.run(3.0)
    story.silent("restart")


def test_a_standby_with_a_full_disk_is_not_elected() -> None:
    story = Story(clients=False)
    agent = story["n1"].agent
    assert agent is not None
    story["n2"].disk_is_full = True
    story.run(1.0)
    promised = failover_candidates(agent.state, record_of(agent.state))
    story["n1"].kill()
    replaced(story, 15.0)
    assert [term.primary.name for term in story.register.terms] == ["n1", "n3"], "n2 was elected"
    assert promised == ["n3"]


def test_no_guarantee_is_reported_while_a_setting_breaks_it() -> None:
    story = Story(2)
    agent = story["n2"].agent
    assert agent is not None
    guarantee = forecasts(agent.state, record_of(agent.state), None).hosts["n1"].text
    story.observes("n1", problems=(Problem(kind=DURABILITY_REDUCED, text="commits of role shop"),))
    story.run(1.0)
    now = forecasts(agent.state, record_of(agent.state), None).hosts["n1"].text
    assert now != guarantee and now.startswith("n2 ")


def test_one_sick_standby_does_not_keep_a_sick_primary_from_restarting() -> None:
    story = Story(clients=False)
    story.observes(
        "n3",
        fault=Fault(
            text="every new session fails (x)", seconds=99, of_disk=False, restart_helps=False
        ),
    )
    story.run(10.0)
    server = story["n1"].server
    story.observes(
        "n1", fault=Fault(text="every new session fails (fork)", seconds=99, of_disk=False)
    )
    story.until("n1 is stopped", lambda: story["n1"].server is not server, 15.0)
