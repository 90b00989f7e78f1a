"""Tests in the simulator that a member's data is overwritten only when no commit depends on it."""

from dataclasses import replace

import pytest

from pgregent.core.errors import Refused
from pgregent.core.events import Reinitialize
from pgregent.core.operations.reinitialize import reinitialize_refusal
from pgregent.core.reasons import code_of
from tests.rigs.sim.fake_postgres import Server
from tests.rigs.sim.fake_wal import Disk
from tests.rigs.sim.port import Port
from tests.rigs.sim.story import Story
from tests.rigs.sim.world import Work


def ask(story: Story, name: str, *, in_place: bool = True) -> str:
    """Ask this member's agent, and return the code of its refusal."""
    story.checker.ways.clear()
    agent = story[name].agent
    assert agent is not None
    refusal = reinitialize_refusal(agent.state, in_place=in_place)
    agent.post(Reinitialize(in_place=in_place))
    return code_of(refusal)


def keep_data(story: Story, name: str) -> None:
    node = story[name]
    node.settings = replace(node.settings, repairs_in_place=True)
    node.kill_agent()
    node.start_agent()
    story.well()


def refuse_repairs(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(self: Port, source: str, *, may_be_only_copy: bool) -> Work:
        yield 0.1
        raise Refused("the repository cannot be read")

    monkeypatch.setattr(Port, "begin_repair", refuse)


def break_starts(monkeypatch: pytest.MonkeyPatch, disk: Disk) -> None:
    boots = Server._booted

    def fails(server: Server) -> None:
        if server.disk is disk:
            server.die("could not locate a valid checkpoint record")
        else:
            boots(server)

    monkeypatch.setattr(Server, "_booted", fails)


@pytest.mark.parametrize("by_itself", [False, True])
def test_the_data_is_overwritten_only_after_the_others_have_all_commits(by_itself: bool) -> None:
    story = Story()
    if by_itself:
        keep_data(story, "n2")
    story.block("sql", "n1", "n3")
    story.run(0.5)
    assert ask(story, "n2", in_place=not by_itself) == ""
    story.run(0.5)
    story.heal()
    story.until("n2 has given up its data", lambda: not story["n2"].disk.exists, 20.0)
    assert "n2" not in story.rule(), "a synchronous standby set still counts on n2"
    story["n1"].kill()
    story.primary_is("n3", within=10.0)
    story["n1"].start_agent()
    story.well()
    assert "repair" in story.checker.ways


def test_keep_data_waits_until_the_primary_has_removed_a_standby_that_cannot_start(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    story = Story(standby_grace=90.0, clients=False)
    keep_data(story, "n2")
    broken = story["n2"].disk
    break_starts(monkeypatch, broken)
    story["n2"].kill_server()
    story.until("n2 has given up its data", lambda: story["n2"].disk is not broken, 140.0)
    assert "n2" not in story.rule(), "a synchronous standby set still counts on n2"
    story.well()
    assert "repair" in story.checker.ways


def test_a_repair_whose_result_does_not_start_is_followed_by_an_ordinary_clone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    story = Story(clients=False)
    keep_data(story, "n2")
    assert ask(story, "n2") == ""
    story.until("n2 has given up its data", lambda: not story["n2"].disk.exists, 20.0)
    story.until("n2 is repaired", lambda: story["n2"].disk.exists, 20.0)
    break_starts(monkeypatch, story["n2"].disk)
    story.checker.ways.clear()
    story.well(120.0)
    assert "clone" in story.checker.ways and "repair" not in story.checker.ways


def test_an_interrupted_repair_continues() -> None:
    story = Story()
    assert ask(story, "n2") == ""
    story.until("n2 has given up its data", lambda: not story["n2"].disk.exists, 20.0)
    story["n2"].kill()
    story["n2"].start_agent()
    story.well()


def test_the_last_standby_of_strict_mode_keeps_its_data() -> None:
    story = Story(nodes=2, minimum_k=1)
    server = story["n2"].server
    assert ask(story, "n2") == "still_needed"
    story.run(5.0)
    assert story["n2"].server is server

    keep_data(story, "n2")
    before = story["n2"].store.incarnation
    assert ask(story, "n2", in_place=False) == ""
    story.until("n2 has a new copy", lambda: story["n2"].store.incarnation != before, 20.0)
    story.well()
    assert story.checker.ways >= {"clone"} and "repair" not in story.checker.ways


def test_a_repair_in_strict_mode_never_stops_the_standby_that_commits_need() -> None:
    """The other standby has just died, so the primary removes neither from its set."""
    story = Story(minimum_k=1)
    server = story["n2"].server
    story["n3"].kill()
    ask(story, "n2")
    for _ in range(10):
        story.run(3.0)
        story.acknowledges("n1")
    agent = story["n2"].agent
    assert story["n2"].server is server and agent and agent.state.operations.reinit is None


def test_keep_data_repairs_a_member_that_cannot_be_rewound() -> None:
    story = Story(use_pg_rewind=False)
    keep_data(story, "n1")
    story.isolate("n1", "sql")
    story.run(0.3)
    story["n1"].kill()
    story.run(0.02)
    story.heal()
    story.primary_is("n2", within=10.0)
    story["n1"].start_agent()
    story.well()
    assert "repair" in story.checker.ways


def test_keep_data_spares_a_standby_that_was_promoted_manually() -> None:
    story = Story()
    keep_data(story, "n2")
    disk, server = story["n2"].disk, story["n2"].server
    assert server is not None
    server.by_hand = True
    server.request_promotion()
    story.until("n2 has a new copy", lambda: story["n2"].disk is not disk, 40.0)
    story.well()
    assert "repair" not in story.checker.ways


def test_a_failover_before_the_overwriting_finds_the_data_intact() -> None:
    story = Story(nodes=2)
    disk = story["n2"].disk
    story["n1"].kill()
    assert ask(story, "n2") == ""
    story.primary_is("n2", within=15.0)
    assert story["n2"].disk is disk


def test_a_refused_repair_leaves_the_member_as_it_was(monkeypatch: pytest.MonkeyPatch) -> None:
    refuse_repairs(monkeypatch)
    story = Story()
    disk, before = story["n2"].disk, story["n2"].store.incarnation
    assert ask(story, "n2") == ""
    story.run(10.0)
    story.well()
    agent = story["n2"].agent
    assert agent is not None and "repository" in agent.state.rejoining.clone_failure
    assert story["n2"].disk is disk and story["n2"].store.incarnation == before


def test_keep_data_gives_way_to_an_ordinary_clone(monkeypatch: pytest.MonkeyPatch) -> None:
    refuse_repairs(monkeypatch)
    story = Story()
    keep_data(story, "n2")
    disk = story["n2"].disk
    assert ask(story, "n2", in_place=False) == ""
    story.until("n2 has a new copy", lambda: story["n2"].disk is not disk, 40.0)
    story.well()
