"""Tests in the simulator how the operator promotes a member that lacks commits, because the members
that have them are gone."""

from typing import Any

from pgregent.core.effects import Promote
from pgregent.core.events import AcceptLoss, RecreateRegister
from pgregent.core.reasons import code_of
from pgregent.core.types.missing_wal import MissingWal
from pgregent.core.wal.timelines import is_accepted_loss
from pgregent.member.api.status import estimate_loss
from tests.core.simulator.stories.failover.accepted_loss_helpers import PATIENCE, ask, look
from tests.rigs.sim.story import Story


def alone(story: Story) -> None:
    """n1 acknowledges without its only standby, and then its machine is lost."""
    story["n2"].kill()
    story.until("n1 goes on alone", lambda: story.rule() == "the primary alone", 10.0)
    for _ in range(5):
        story.acknowledges("n1")
    story["n1"].kill()
    story["n2"].start_agent()
    story.run(PATIENCE)


def test_accepting_a_loss_makes_the_remaining_member_primary() -> None:
    story = Story(nodes=2)
    alone(story)
    story.run(20.0)
    assert not story.serves("n2"), "a loss is accepted only on request"
    assert ask(story, "n2") == ""
    heir: Any = story["n2"].agent
    story.until("the promotion", lambda: isinstance(heir.state.running_effect, Promote), 8.0)
    assert heir.state.running_effect.accepts_loss
    assert heir.state.running_effect.missing_wal is MissingWal.ANY
    story.primary_is("n2", within=8.0)
    story.acknowledges("n2")
    assert story.checker.given_up, "nothing was lost: the story shows nothing"
    story.checker.ways.clear()
    story["n1"].start_agent()
    story.well()
    assert "clone" in story.checker.ways and "rewind" not in story.checker.ways
    story.expect("n2 failover", "n2 election", "n2 register", "n2 primary", "n1 rejoin")
    assert [t.primary.name for t in story.register.terms] == ["n1", "", "n2"]


def test_a_primary_that_is_still_alive_cancels_the_election() -> None:
    """The operator was wrong: n1 is cut off from n2 only, and sees the election."""
    story = Story(nodes=2)
    story.isolate("n2", "peers", "sql")
    story.until("n1 goes on alone", lambda: story.rule() == "the primary alone", 10.0)
    story.run(2.0)
    assert code_of(ask(story, "n2")) == "still_running"
    agent = story["n2"].agent
    assert agent is not None
    # As if it had been stopped for long, and came back just now.
    agent.post(look(story, "n2"))
    story.acknowledges("n1")
    assert story.register.term == 1


def test_a_primary_that_thaws_during_the_election_objects() -> None:
    story = Story(nodes=2)
    story["n2"].kill()
    story.until("n1 goes on alone", lambda: story.rule() == "the primary alone", 10.0)
    story["n1"].freeze()
    story["n2"].start_agent()
    story.run(PATIENCE)
    assert ask(story, "n2") == ""
    story.until("the election has begun", lambda: story.register.electing, 2.0)
    story["n1"].thaw()
    story.until("n1 has objected", lambda: not story.register.electing, 3.0)
    story.acknowledges("n1")
    story.well()
    story.expect("n2 failover", "n2 refused")
    assert story.register.term == 1


def test_a_member_with_more_wal_is_not_passed_over() -> None:
    story = Story()
    story["n2"].kill()
    story.run(3.0)
    story["n3"].kill()
    story.until("n1 goes on alone", lambda: story.rule() == "the primary alone", 10.0)
    story.acknowledges("n1")
    story["n1"].kill()
    story["n2"].start_agent()
    story["n3"].start_agent()
    story.run(PATIENCE)
    assert code_of(ask(story, "n2")) == "better_candidate"
    assert ask(story, "n3") == ""
    story.primary_is("n3", within=8.0)
    story["n1"].start_agent()
    story.well()


def test_nothing_is_lost_where_the_others_can_elect() -> None:
    story = Story()
    assert code_of(ask(story, "n2")) == "better_candidate"
    assert code_of(ask(story, "n1")) == "is_primary"
    story["n1"].kill()
    story.run(0.3)
    assert ask(story, "n2") != ""
    story.until("one of them serves", lambda: story.serves("n2") or story.serves("n3"), 10.0)
    assert not story.checker.given_up
    story["n1"].start_agent()
    story.well()


def test_the_request_is_rejected_if_the_preview_is_out_of_date() -> None:
    story = Story(nodes=2)
    before = look(story, "n2")
    alone(story)
    assert code_of(ask(story, "n2", looked=before)) == "state_changed"
    now = look(story, "n2")
    assert code_of(ask(story, "n2", looked=AcceptLoss(now.seq, ()))) == "state_changed"
    assert ask(story, "n2") == ""
    story.primary_is("n2", within=8.0)


def test_where_a_standby_is_required_commits_wait_for_one() -> None:
    story = Story(minimum_k=1)
    story["n2"].kill()
    story["n1"].kill()
    story.run(PATIENCE)
    assert ask(story, "n3") == ""
    story.until("n3 is elected", lambda: story.register.primary.name == "n3", 8.0)
    story.never_acknowledges("n3", for_seconds=3.0)
    story["n2"].start_agent()
    story["n1"].start_agent()
    story.well()


def test_an_accepted_loss_expires() -> None:
    """The DCS fails before the election ends, and returns when the missing members may be
    running."""
    story = Story(nodes=2)
    alone(story)
    assert ask(story, "n2") == ""
    story.until("the election has begun", lambda: story.register.electing, 2.0)
    story.run(1.0)
    story.isolate("n2", "dcs")
    story.run(40.0)
    story.heal()
    story.run(10.0)
    assert not story.serves("n2")
    story["n1"].start_agent()
    story.well()
    assert not story.checker.given_up


def test_all_members_are_restored_from_backups() -> None:
    """The DCS records that their WAL was longer, so no member serves until the operator decides."""
    story, names = Story(), ("n1", "n2", "n3")
    snapshots = {name: story[name].snapshot() for name in names}
    story.run(12.0)
    for name in names:
        story[name].restore(snapshots[name])
    for name in names:
        story[name].start_agent()
    story.run(20.0)
    assert not any(map(story.serves, names))
    agent = story["n1"].agent
    assert agent is not None and agent.state.why.code == "all_lost_wal"
    assert estimate_loss(agent.state).is_needed
    assert ask(story, "n1") == ""
    story.primary_is("n1", within=8.0)
    story.acknowledges("n1")
    assert is_accepted_loss(story.register.terms[-2])


def test_the_reason_for_canceling_is_kept_for_the_operator() -> None:
    story = Story(nodes=2)
    alone(story)
    assert ask(story, "n2") == ""
    story.run(1.0)
    story["n1"].start_agent()
    agent = story["n2"].agent
    assert agent is not None
    story.until("n2 gives up", lambda: agent.state.operations.accepted_loss is None, 5.0)
    shown = estimate_loss(agent.state)
    assert shown is not None and "n1" in shown.given_up


def test_either_of_two_members_with_the_same_wal_can_be_chosen() -> None:
    story = Story()
    story.run(1.0)
    lose_the_only_copy(story, "n2", "n3")
    for name in ("n2", "n3"):
        story[name].start_agent()
    story.run(PATIENCE)
    assert ask(story, "n3") == ""
    story.primary_is("n3", within=8.0)


def restore_dcs(story: Story, of: str) -> None:
    """`pgregent dcs restore --accept-loss`."""
    agent = story[of].agent
    assert agent is not None and agent.state.register is not None and agent.state.dcs.lost
    agent.post(RecreateRegister(agent.state.register.seq))


def lose_the_only_copy(story: Story, *standbys: str) -> None:
    """n1 acknowledges alone while the standbys are off, and is lost."""
    for name in standbys:
        story[name].kill()
    story.until("n1 goes on alone", lambda: story.rule() == "the primary alone", 15.0)
    story.acknowledges("n1")
    story["n1"].kill()


def test_commits_lost_in_a_dcs_restore_are_not_rewound_away() -> None:
    story = Story()
    lose_the_only_copy(story, "n2", "n3")
    story.run(0.1)  # Its last heartbeat reaches nobody.
    story.dcs.forget()
    story.checker.forgotten = story["n2"].store.register  # The newest copy that anybody can show.
    for name in ("n2", "n3"):
        story[name].start_agent()
    story.run(3.0)
    story.checker.gives_up(story["n2"])
    restore_dcs(story, "n2")
    story.until("a standby serves", lambda: story.serves("n2") or story.serves("n3"), 20.0)
    story.checker.ways.clear()
    story["n1"].start_agent()
    story.well()
    assert "clone" in story.checker.ways


def test_a_loss_can_be_accepted_without_the_primarys_address() -> None:
    story = Story(nodes=2)
    lose_the_only_copy(story, "n2")
    story["n2"].start_agent()
    story.run(1.0)
    story["n2"].kill()
    story.dcs.forget()
    story["n2"].start_agent()
    story.run(1.0)
    restore_dcs(story, "n2")
    story.run(PATIENCE)
    assert ask(story, "n2") == ""
    story.primary_is("n2", within=8.0)
