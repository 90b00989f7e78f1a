"""Tests in the simulator how members handle duplicate names, which come from another cluster in the
same scope, a copied host or a copied file."""

from dataclasses import replace

from pgregent.core.events import PeerHeard
from pgregent.core.timing import PUT_EVERY
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Position, Register, SyncSet, Term
from tests.rigs.sim.story import Story


def test_members_of_another_cluster_cause_no_failover() -> None:
    """A second cluster with the same member names uses the same DCS and scope. Each of its members
    overwrites the key of that name, with a higher heartbeat number."""
    story = Story()
    primary = Incarnation(name="n1", id="other1")
    rules = (SyncSet(primary=primary, k=0, members=()),)
    register = Register(
        seq=50,
        round=3,
        term=1,
        primary=primary,
        sync_sets=rules,
        electing=False,
        system_id="other",
        terms=(Term(term=1, primary=primary, parent=0, start=0),),
    )

    def put(name: str, beat: int) -> None:
        me = Incarnation(name=name, id=f"other{name[1]}")
        state = PgState.PRIMARY if me == primary else PgState.STANDBY
        record = Record(me, beat, state, Position(1, 5000), register=register, host="10.9.9.9")
        story.dcs.members[name] = record
        story.dcs.tell()
        story.world.call(PUT_EVERY, None, put, name, beat + 50)

    for number, name in enumerate(story.cluster.nodes):
        beat = int(story[name].wall() * 1000) + 10**6
        story.world.call(number * 1.7, None, put, name, beat)
    story.run(60.0)
    story.well()
    story.silent("suspect", "election")


def test_a_member_that_is_shown_another_clusters_dcs_writes_no_key_there() -> None:
    story = Story()
    n2 = story["n2"]
    assert n2.store.register is not None
    story.dcs.misled["n2"] = replace(n2.store.register, system_id="another")
    story.run(3.0)
    agent = n2.agent
    assert agent is not None and agent.state.dcs.foreign
    before = agent.state.heartbeats.put_at
    story.run(3 * PUT_EVERY)
    assert agent.state.heartbeats.put_at == before


def test_a_copied_host_is_ignored_while_the_original_runs() -> None:
    """Same incarnation, another address: its votes would count as those of the first one."""
    story = Story()
    primary = story["n1"].agent
    assert primary is not None
    first = primary.state.peer("n3").record
    assert first is not None
    copy = replace(first, beat=first.beat + 10**9, host="copy", api_url="http://copy:8008/patroni")

    def speak(left: int) -> None:
        primary.post(PeerHeard(replace(copy, beat=copy.beat + left, leaving=True)))
        if left:
            story.world.call(0.1, None, speak, left - 1)

    speak(50)
    story.run(6.0)
    assert story.rule() == "ANY 1 (n2, n3)"
    story.expect("n1 refused")
    found = primary.state.peer("n3").record
    assert found is not None and found.host == "n3"


def test_a_replacement_host_is_accepted_once_the_old_one_is_silent() -> None:
    story = Story()
    story["n3"].kill()
    story["n3"].settings = replace(story["n3"].settings, host="n3", api_url="http://new:8008/p")
    story["n3"].start_agent()
    story.well()
    assert story.rule() == "ANY 1 (n2, n3)"


def test_a_restarted_agent_is_not_a_duplicate() -> None:
    """The new agent may start within half a second of the old one's last heartbeat."""
    story = Story()
    primary = story["n1"].agent
    assert primary is not None
    first = primary.state.peer("n3").record
    assert first is not None
    story["n3"].settings = replace(story["n3"].settings, agent_pid=77)
    story["n3"].kill_agent(silently=True)
    story["n3"].start_agent()
    story.run(1.0)
    found = primary.state.peer("n3").record
    assert found is not None and found.agent_pid == 77
    story.silent("refused")
