"""Defines the faults of processes, disks, clocks, the network and the DCS.

Each fault is a function that returns whether it has affected anything. A schedule uses only a
random subset of them (swarm testing).
"""

import itertools
from collections.abc import Callable
from dataclasses import replace

from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.node import Node, Snapshot

Fault = Callable[[Chaos], bool]

FAULTS: dict[str, Fault] = {}
"""This maps each fault's name to its function. operators.py adds the operators' actions."""

AMBIENT: dict[str, tuple[float, ...]] = {
    "a message comes twice": (0.02, 0.2),
    "a promotion is slow": (0.1, 0.5),
    "a rewind cannot log in": (0.1, 0.3),
    "a rewind fails in the middle": (0.1, 0.5),
}
"""This maps each background fault to the probabilities that a schedule can choose for it."""

COUNTED = (
    *AMBIENT,
    "a CAS fails",
    "a CAS is unknown",
    "a CAS is late",
    "a data directory is emptied",
    "a message is lost",
    "a message is overtaken",
    "an agent crashes between a decision and its disk",
    "an answer is lost",
    "a second strike while a standby turns",
    "an effect fails",
    "replication lags",
    "slow disk",
)
"""These faults are counted by the code in which they take effect."""


def fault(name: str) -> Callable[[Fault], Fault]:
    """Register a fault under its name."""

    def register(fn: Fault) -> Fault:
        FAULTS[name] = fn
        return fn

    return register


# --- processes -----------------------------------------------------------------------------------


@fault("kill agent")
def kill_agent(chaos: Chaos) -> bool:
    node = chaos.node()
    struck = node.agent is not None
    node.kill_agent()
    chaos.come_back(node, chaos.longest)
    return struck


@fault("restart agent")
def restart_agent(chaos: Chaos) -> bool:
    """Restart an agent on a machine so busy that the next agent starts late."""
    return chaos.node().restart_agent(after=chaos.random.uniform(0.1, 20.0))


@fault("kill server")
def kill_server(chaos: Chaos) -> bool:
    return chaos.node().kill_server()


@fault("kill guard")
def kill_guard(chaos: Chaos) -> bool:
    """Kill the guard alone, or just before the agent, so that the server is unsupervised for a
    while."""
    node = chaos.node()
    struck = node.kill_guard()
    if struck and chaos.random.random() < 0.2:
        node.kill_agent()
        chaos.come_back(node, 3.0)
    return struck


def _kill(chaos: Chaos, node: Node) -> bool:
    struck = node.guard is not None
    node.kill(silently=chaos.random.random() < 0.3)
    chaos.come_back(node, chaos.longest)
    return struck


@fault("kill node")
def kill_node(chaos: Chaos) -> bool:
    return _kill(chaos, chaos.node())


@fault("kill primary's node")
def kill_primary(chaos: Chaos) -> bool:
    register = chaos.register
    return _kill(chaos, chaos.cluster[register.primary.name] if register else chaos.node())


@fault("kill two nodes")
def kill_two(chaos: Chaos) -> bool:
    second = chaos.node()
    chaos.world.call(chaos.random.uniform(0.0, 1.0), None, _kill, chaos, second)
    return _kill(chaos, chaos.node())


@fault("double strike")
def double_strike(chaos: Chaos) -> bool:
    """Kill the primary's server, and then its successor's host while a standby is switching to the
    new timeline."""
    register = chaos.register
    if register is None or not register.term or register.electing:
        return False
    first = register.term
    struck = chaos.cluster[register.primary.name].kill_server()
    until = chaos.world.now + 3.0

    def strike_again() -> None:
        now = chaos.register
        turning = any(n.disk.hole >= 0 for n in chaos.nodes())
        if now is not None and now.term > first and turning:
            chaos.world.hit("a second strike while a standby turns")
            _kill(chaos, chaos.cluster[now.primary.name])
        elif chaos.on and chaos.world.now < until:
            chaos.world.call(0.001, None, strike_again)

    strike_again()
    return struck


@fault("freeze node")
def freeze_node(chaos: Chaos) -> bool:
    """Freeze a node for a while. Its CLOCK_BOOTTIME keeps running, as on a suspended machine."""
    node = chaos.node()
    struck = node.agent is not None and not node.frozen
    node.freeze()
    chaos.later(node.thaw)
    return struck


@fault("freeze agent")
def freeze_agent(chaos: Chaos) -> bool:
    agent = chaos.node().agent
    if agent is None:
        return False
    agent.proc.frozen += 1
    agent.node.say("agent freezes")
    chaos.later(lambda: chaos.world.thaw(agent.proc))
    return True


@fault("stop postmaster")
def hang_server(chaos: Chaos) -> bool:
    """Stop a postmaster as SIGSTOP does. Its sessions continue, but new connections hang."""
    server = chaos.node().server
    if server is None:
        return False
    server.node.say("postgres accepts no new connections")
    server.hung = True
    chaos.later(lambda: setattr(server, "hung", False))
    return True


@fault("pause replay")
def pause_replay(chaos: Chaos) -> bool:
    node = chaos.node()
    node.pause_replay(True)
    chaos.later(lambda: node.pause_replay(False))
    return node.server is not None and node.server.state is PgState.STANDBY


@fault("raise the primary's parameters")
def outgrow(chaos: Chaos) -> bool:
    """Pause replay on all running standbys until they restart, as a higher max_connections on the
    primary does."""
    register = chaos.register
    primary = register.primary.name if register is not None else ""
    servers = [n.server for n in chaos.nodes() if n.name != primary and n.server is not None]
    standbys = [s for s in servers if s.state is PgState.STANDBY]
    for server in standbys:
        server.node.say("its parameters are lower than its primary's: replay pauses")
        server.outgrown = True
    return bool(standbys)


@fault("long reader on a standby")
def long_reader(chaos: Chaos) -> bool:
    server = chaos.standby().server
    if server is None or server.state is not PgState.STANDBY:
        return False
    server.node.say("a long reader holds replay back")
    server.blocked = True
    chaos.later(server.end_readers)
    return True


@fault("cancel a commit")
def cancel_commit(chaos: Chaos) -> bool:
    """Make a client cancel its wait for a standby. The commit stands, without any guarantee."""
    server = chaos.node().server
    return server is not None and server.cancel_one()


# --- disks and clocks ----------------------------------------------------------------------------


@fault("slow disk")
def slow_disk(chaos: Chaos) -> bool:
    """Slow a node's disk down. The fault is counted only when an agent has to wait for the disk."""
    node = chaos.node()
    node.say("its disk is slow")
    node.slow_disk = True
    chaos.later(lambda: setattr(node, "slow_disk", False))
    return False


@fault("disk hangs")
def hang_disk(chaos: Chaos) -> bool:
    """Make the disk of one member, or sometimes the disks of all members, hang for a while."""
    nodes = chaos.nodes() if chaos.random.random() < 0.2 else [chaos.node()]
    for node in nodes:
        node.hang_disk(True)
    chaos.later(lambda: [node.hang_disk(False) for node in nodes])
    return True


@fault("disk full")
def fill_disk(chaos: Chaos) -> bool:
    node = chaos.standby()
    node.say("its disk is full")
    node.disk_is_full = True
    chaos.later(lambda: setattr(node, "disk_is_full", False))
    return True


@fault("lose the data directory")
def lose_data(chaos: Chaos) -> bool:
    return lose_data_of(chaos, chaos.node())


def may_lose_data(chaos: Chaos, node: Node) -> bool:
    """Return whether the cluster must survive the loss of this node's data. It must if replication
    is synchronous, all members that the sync set names have their WAL, and neither a vote of this
    node nor a change of the register is pending."""
    register = chaos.cluster.checker.forgotten or chaos.register
    if register is None or not register.sync_sets or register.sync_set.k == 0:
        return False
    named = {m for r in register.sync_sets for m in (r.primary, *r.members)}
    whole = {n.store.incarnation for n in chaos.nodes() if chaos.whole(n)}
    if not named <= whole or len(register.sync_sets) != 1:
        return False
    voted = register.electing and chaos.cluster.checker.voted.get(node.name) == register.round
    voted = voted or node.store.sealed_seq == register.seq
    # Its vote can elect this member, even if its agent has died since. Then no election can do
    # without its WAL.
    voted = voted or bool(node.agent and node.agent.state.server.vote)
    return not (chaos.cluster.dcs.in_flight or voted)


def lose_data_of(chaos: Chaos, node: Node) -> bool:
    register = chaos.cluster.checker.forgotten or chaos.register
    if register is None or not may_lose_data(chaos, node):
        return False
    if node.name == register.primary.name:
        # A running primary could still weaken the sync set, which would not tolerate this loss.
        node.kill()
    node.lose_data(state_too=chaos.random.random() < 0.3)
    chaos.come_back(node, 3.0)
    return True


@fault("restored from a snapshot")
def restore_snapshot(chaos: Chaos) -> bool:
    """Take a snapshot of a node's disks, and try to restore it a few seconds later."""
    node = chaos.node()
    snapshot = node.snapshot()
    wait = chaos.random.choice((0.5, 2.0, 5.0))
    chaos.world.call(wait, None, _restore, chaos, node, snapshot)
    return False


def _restore(chaos: Chaos, node: Node, snapshot: Snapshot) -> None:
    """Restore the snapshot, but only in a situation that pgregent guarantees to survive.

    No change of primary may be in progress. The other members must have all acknowledged commits
    and all their WAL, and they and the DCS must know that this node once had more WAL.
    """
    disk, durable, _ = snapshot
    if chaos.register is None or chaos.register.electing:
        return
    others = [n for n in chaos.nodes() if n is not node]
    agents = [n.agent.state for n in others if n.agent is not None]
    if any(s.operations.switchover is not None or s.operations.leaving is not None for s in agents):
        return
    marks = [state.wal.high_water.get(durable.incarnation.id, disk.position) for state in agents]
    known = len(agents) == len(others) and all(disk.position < mark for mark in marks)
    known = known and not any(map(chaos.has_shrunk, others))
    told = (
        r.high_water_marks.get(durable.incarnation.id) for r in chaos.cluster.dcs.members.values()
    )
    shown = any(proved is not None and disk.position < proved for proved in told)
    same = durable.incarnation == node.store.incarnation and durable.stage is Stage.NONE
    if chaos.on and known and shown and same and chaos.whole(node) and chaos.holds_all(others):
        # An upgrade may have given it a later timeline, on which its server has not run yet.
        chaos.cluster.checker.note_end(node)
        node.restore(snapshot)
        chaos.world.hit("restored from a snapshot")
        chaos.come_back(node, 3.0)


@fault("wall clock jumps")
def jump_clock(chaos: Chaos) -> bool:
    node = chaos.node()
    node.wall_offset += chaos.random.choice((-1000.0, -10.0, 10.0, 1000.0))
    node.say(f"its wall clock is {node.wall_offset:+.0f} s off")
    return True


# --- the network ---------------------------------------------------------------------------------


@fault("isolate node")
def isolate(chaos: Chaos) -> bool:
    """Cut a node off from the other agents, their servers, or both, and sometimes from the DCS too.
    The cut may affect only one direction."""
    node = chaos.node().name
    kinds = chaos.random.choice((("peers", "sql", "dcs"), ("peers", "sql"), ("peers",), ("sql",)))
    inward, outward = chaos.random.choice(((1, 1), (1, 1), (1, 0), (0, 1)))
    ways: set[tuple[str, str, str]] = set()
    for kind in kinds:
        others = ["dcs"] if kind == "dcs" else [n for n in chaos.cluster.nodes if n != node]
        if kind == "peers" and chaos.random.random() < 0.5:
            others.append("gate")
        ways |= {(kind, node, o) for o in others if outward}
        ways |= {(kind, o, node) for o in others if inward}
    chaos.block(ways)
    return bool(ways)


@fault("blackout")
def blackout(chaos: Chaos) -> bool:
    """Cut all members off from each other and from the DCS. The connections return one by one."""
    names, lasts = [*chaos.cluster.nodes], chaos.world.between(0.02, chaos.longest)
    links = [(kind, a, b) for kind in ("peers", "sql") for a in names for b in names if a < b]
    for kind, a, b in (*links, *(("dcs", name, "dcs") for name in names)):
        ways = {(kind, a, b), (kind, b, a)} - chaos.world.net.blocked
        chaos.world.net.blocked |= ways
        back = lasts + chaos.world.between(0.0, 0.5)
        chaos.world.call(back, None, chaos.unblock, ways)
    return True


@fault("mute agent")
def mute(chaos: Chaos) -> bool:
    """Block an agent's heartbeats to its peers. It still reaches the DCS, and WAL still flows."""
    node = chaos.node().name
    ways = {("peers", node, o) for o in chaos.cluster.nodes if o != node}
    chaos.block(ways)
    return bool(ways)


@fault("primary seems dead")
def seem_dead(chaos: Chaos) -> bool:
    """Give some standbys all the evidence that the primary has crashed, while it still commits."""
    register = chaos.register
    if register is None or not register.sync_sets or not all(rule.k for rule in register.sync_sets):
        return False
    ways = chaos.cluster[register.primary.name].seem_dead()
    chaos.block({way for way in sorted(ways) if chaos.random.random() < 0.9})
    return True


@fault("cut replication")
def cut_replication(chaos: Chaos) -> bool:
    """Block the connections between the primary's server and one standby for a while."""
    register, b = chaos.register, chaos.node().name
    a = register.primary.name if register else b
    if a != b:
        chaos.block({("sql", a, b), ("sql", b, a)})
    return a != b


@fault("cut a pair")
def cut_pair(chaos: Chaos) -> bool:
    a, b = chaos.node().name, chaos.node().name
    kinds = chaos.random.choice((("peers", "sql"), ("peers",), ("sql",)))
    if a != b:
        chaos.block({(k, *w) for k in kinds for w in ((a, b), (b, a))})
    return a != b


@fault("ring")
def ring(chaos: Chaos) -> bool:
    """Cut the network so that each node reaches only its neighbours in a ring. Three nodes form a
    line instead."""
    names = [*chaos.cluster.nodes]
    if len(names) < 3:
        return False
    chaos.random.shuffle(names)
    near = {*itertools.pairwise(names)}
    if len(names) > 3:
        near.add((names[-1], names[0]))
    far = {(a, b) for a in names for b in names if a != b} - near - {(b, a) for a, b in near}
    chaos.block({(k, *w) for k in ("peers", "sql") for w in far})
    return True


# --- the DCS -------------------------------------------------------------------------------------


@fault("cut the DCS")
def cut_dcs(chaos: Chaos) -> bool:
    node = chaos.node().name
    way = chaos.random.choice(((node, "dcs"), ("dcs", node)))
    chaos.block({("dcs", *way)})
    return True


@fault("DCS away")
def dcs_away(chaos: Chaos) -> bool:
    chaos.world.say("*", "the DCS is unavailable")
    chaos.cluster.dcs.away = True
    chaos.later(lambda: setattr(chaos.cluster.dcs, "away", False))
    return True


@fault("DCS full")
def dcs_full(chaos: Chaos) -> bool:
    chaos.world.say("*", "the DCS rejects writes")
    chaos.cluster.dcs.full = True
    chaos.later(lambda: setattr(chaos.cluster.dcs, "full", False))
    return True


@fault("DCS slow")
def dcs_slow(chaos: Chaos) -> bool:
    """Slow the DCS down for a while, for all members or for one."""
    dcs, slow = chaos.cluster.dcs, chaos.random.choice((0.2, 1.0, 3.0))
    members = [*chaos.cluster.nodes] if chaos.random.random() < 0.5 else [chaos.node().name]
    chaos.world.say("*", f"the DCS is slow for {', '.join(members)}")
    dcs.slow.update(dict.fromkeys(members, slow))
    chaos.later(lambda: [dcs.slow.pop(member, None) for member in members])
    return True


@fault("DCS emptied")
def dcs_forgets(chaos: Chaos) -> bool:
    register = chaos.register
    if register is None or not register.term:
        return False
    chaos.world.say("*", "the DCS is emptied")
    chaos.cluster.dcs.forget()
    return True


@fault("DCS set back")
def dcs_set_back(chaos: Chaos) -> bool:
    """Restore a register older than what every member of the cluster has seen. Only then can no
    member take it for the newest, and nothing more is guaranteed after a DCS restore."""
    dcs = chaos.cluster.dcs
    known = [n.store.register.seq for n in chaos.nodes() if n.store.register is not None]
    old = [r for r in dcs.past if r.term and r.seq < min(known, default=0)]
    if chaos.register is None or not chaos.register.term or not old:
        return False
    shown = chaos.random.choice(old)
    chaos.world.say("*", f"the DCS is set back to seq {shown.seq}")
    dcs.forget(shown)
    return True


@fault("another cluster's DCS")
def mislead(chaos: Chaos) -> bool:
    """Show another cluster's register to a member that already knows its own cluster's."""
    node, dcs = chaos.node(), chaos.cluster.dcs
    known = node.store.register
    if known is None or not known.system_id or not known.term:
        return False
    seq = known.seq + chaos.random.choice((0, 0, 1, 5, 1000))
    node.say(f"is pointed at the DCS of another cluster (seq {seq})")
    dcs.misled[node.name] = replace(known, seq=seq, system_id="another", upgrade=None, restore=None)
    chaos.later(lambda: dcs.misled.pop(node.name, None))
    return True
