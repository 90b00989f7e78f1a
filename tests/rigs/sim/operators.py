"""Defines operators' actions, which schedules inject at any moment like faults. Operators run
commands, change settings, add and remove machines, and run SQL manually."""

from dataclasses import replace

from pgregent.core.events import AcceptLoss, RecreateRegister, Reinitialize, Restart, Switchover
from pgregent.core.operations.accepted_loss import loss_refusal, missing_members
from pgregent.core.timing import ALIVE_WITHIN
from pgregent.core.types.observation import PgState
from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.faults import fault
from tests.rigs.sim.node import Node

MOST_NODES = 6


@fault("switchover")
def switchover(chaos: Chaos) -> bool:
    register, agent = chaos.register, chaos.node().agent
    if register is None or agent is None:
        return False
    candidate = chaos.random.choice(("", *chaos.cluster.nodes))
    agent.node.say(f"is asked for a switchover to {candidate or 'any standby'}")
    agent.post(Switchover(term=register.term, candidate=candidate))
    return True


@fault("restart")
def restart(chaos: Chaos) -> bool:
    agent = chaos.node().agent
    if agent is not None:
        agent.node.say("is asked to restart its server")
        agent.post(Restart())
    return agent is not None


@fault("reinitialize")
def reinitialize(chaos: Chaos) -> bool:
    agent = chaos.standby().agent
    if agent is not None:
        in_place = chaos.random.random() < 0.5
        agent.node.say("is asked to reinitialize" + " in place" * in_place)
        agent.post(Reinitialize(in_place=in_place))
    return agent is not None


@fault("pause")
def pause(chaos: Chaos) -> bool:
    """Pause the cluster for a while. Each member learns of both changes after its own delay."""
    if any(node.settings.paused for node in chaos.nodes()):
        return False
    _set_paused(chaos, True)
    chaos.later(lambda: _set_paused(chaos, False))
    return True


def _set_paused(chaos: Chaos, paused: bool) -> None:
    chaos.world.say("*", "the cluster is paused" if paused else "the cluster is resumed")
    change_settings(chaos, paused=paused)


def change_settings(chaos: Chaos, **changes: object) -> None:
    """Change the dynamic configuration; each member hears of that at a time of its own."""
    for node in chaos.nodes():
        node.settings = replace(node.settings, **changes)
        chaos.world.call(chaos.world.between(0.001, 0.5), None, _hear_settings, node)


def _hear_settings(node: Node) -> None:
    if node.agent is not None:
        node.agent.state.settings = node.settings


@fault("leave")
def leave(chaos: Chaos) -> bool:
    return leave_and_return(chaos, chaos.node())


def leave_and_return(chaos: Chaos, node: Node) -> bool:
    """Shut the member down, and start it again later."""
    struck = node.leave()
    chaos.world.call(chaos.random.uniform(0.5, 12.0), None, _return, chaos, node, 80)
    return struck


def _return(chaos: Chaos, node: Node, tries: int) -> None:
    if node.agent is None:
        node.start_agent()
    elif tries:
        # It may not even have heard it yet.
        chaos.world.call(1.0, None, _return, chaos, node, tries - 1)


@fault("leave for good")
def leave_for_good(chaos: Chaos) -> bool:
    """Shut a standby down, and then remove its machine if the cluster can spare it."""
    node = chaos.standby()
    settings = node.settings
    staying = [n for n in chaos.nodes() if n is not node and n.agent is not None]
    if len(staying) <= max(1, settings.minimum_k) or not node.leave():
        return False
    chaos.world.call(1.0, None, _take_away, chaos, node, 80)
    return True


def _take_away(chaos: Chaos, node: Node, tries: int) -> None:
    if not node.left or node.agent is not None:
        if tries:
            node.world.call(1.0, None, _take_away, chaos, node, tries - 1)
    elif chaos.on and _can_spare(chaos, node):
        node.say("its machine is taken away")
        node.expected = False
    else:
        node.start_agent()


def _can_spare(chaos: Chaos, node: Node) -> bool:
    """Return whether the node can be removed permanently. A primary must be serving, because an
    election might need the node's WAL, or elect the node itself."""
    staying, register = [n for n in chaos.nodes() if n is not node], chaos.register
    if register is None or register.electing:
        return False
    server = chaos.cluster[register.primary.name].server
    if server is None or server.state is not PgState.PRIMARY or server.closed:
        return False
    return len(staying) > node.settings.minimum_k and chaos.holds_all(staying)


@fault("join")
def join(chaos: Chaos) -> bool:
    """Add a member without data. This is not done while the DCS has lost the register, because the
    new member would rightly create a new cluster if all the others were down."""
    if len(chaos.cluster.nodes) >= MOST_NODES or chaos.cluster.checker.forgotten is not None:
        return False
    node = chaos.cluster.add_node()
    node.say("is new")
    node.start_agent()
    chaos.cluster.direct_client(node.name)
    return True


@fault("change a setting")
def change_setting(chaos: Chaos) -> bool:
    """Change a tag or `standby_grace` on one node, and restart its agent to apply the change."""
    node = chaos.node()
    changed = chaos.random.choice(
        (
            {"nofailover": not node.settings.nofailover},
            {"nosync": not node.settings.nosync},
            {"standby_grace": chaos.random.choice((1.0, 5.0, 60.0))},
        )
    )
    node.settings = replace(node.settings, **changed)
    return _restart_agent(chaos, node)


def _restart_agent(chaos: Chaos, node: Node) -> bool:
    struck = node.agent is not None
    node.kill_agent()
    chaos.come_back(node, 1.0)
    return struck


@fault("change k")
def change_k(chaos: Chaos) -> bool:
    """Change the wanted and the minimum number of synchronous standbys, and in some runs the
    replication mode. Each agent restarts to apply the change."""
    most = 2 if chaos.random.random() < chaos.cluster.k2 else 1
    wanted = chaos.random.randint(1, most)
    minimum = chaos.random.randint(0, min(wanted, len(chaos.nodes()) - 1))
    waits = chaos.nodes()[0].settings.synchronous
    if chaos.cluster.changes_mode:
        waits = chaos.random.random() < 0.5
    changed = {"synchronous_node_count": wanted, "minimum_k": minimum * waits, "synchronous": waits}
    for node in chaos.nodes():
        node.settings = replace(node.settings, **changed)
        _restart_agent(chaos, node)
    mode = f"k = {wanted}, at least {minimum}" if waits else "asynchronous replication"
    chaos.world.say("*", f"the operator wants {mode}")
    return True


@fault("restore the register")
def restore_dcs(chaos: Chaos) -> bool:
    """Restore a lost register from a copy that is known to be the newest, which loses nothing."""
    newest = chaos.cluster.checker.forgotten
    if newest is None:
        return False
    agents = [n.agent for n in chaos.nodes() if n.agent is not None]
    holders = [a for a in agents if a.state.register == newest and a.state.dcs.lost]
    if not holders:
        return False
    agent = chaos.random.choice(holders)
    agent.node.say("the operator restores the register")
    agent.post(RecreateRegister(newest.seq))
    return True


@fault("promoted by hand")
def promote_by_hand(chaos: Chaos) -> bool:
    """Call pg_promote on a standby, which takes its next free timeline number.

    Only if the others are healthy and have all acknowledged commits: otherwise an election is not
    guaranteed to succeed.
    """
    node = chaos.standby()
    server, others = node.server, [n for n in chaos.nodes() if n is not node]
    if server is None or not chaos.holds_all(others) or not all(map(chaos.whole, others)):
        return False
    if any(n.agent and n.agent.state.operations.leaving is not None for n in others):
        # It may be handing over to just this one.
        return False
    if _election_is_near(chaos):
        # Its earlier vote may get it elected, and then no election can do without its WAL.
        return False
    if server.state is not PgState.STANDBY or server.promoting:
        return False
    if server.blocked or server.paused:
        return False  # The promotion would come later, perhaps in an election.
    server.node.say("is promoted manually")
    server.by_hand = server.disk.foreign = True
    server.promotion_takes = (0.001, 0.15)
    server.request_promotion()
    return True


def _election_is_near(chaos: Chaos) -> bool:
    primary, register = chaos.cluster.primary, chaos.register
    agents = [n.agent for n in chaos.nodes() if n.agent is not None]
    suspected = any(
        a.state.suspicion or a.state.server.vote or a.state.operations.switchover for a in agents
    )
    alive = primary.agent is not None and primary.server is not None and not primary.frozen
    return suspected or not alive or register is None or register.electing


@fault("names changed by hand")
def change_names(chaos: Chaos) -> bool:
    """Set synchronous_standby_names to a value that no standby satisfies (a weaker value would
    break the guarantee manually)."""
    server = chaos.node().server
    if server is None or server.state is not PgState.PRIMARY:
        return False
    server.node.say("its synchronous_standby_names is changed manually")
    server.disk.conf.names = 'ANY 1 ("somebody")'
    server.reload()
    return True


@fault("accept a loss")
def accept_loss(chaos: Chaos) -> bool:
    """Cause an outage in which the operator has to accept the loss of commits.

    All standbys die, and the primary continues alone for a while before it dies too. One standby
    returns, and the operator promotes it. The others return at random times.
    """
    node, nodes = chaos.standby(), chaos.nodes()
    if chaos.register is None or len(nodes) < 2 or any(n.agent is None for n in nodes):
        return False
    primary = chaos.cluster.primary
    for other in nodes:
        if other is not primary:
            other.kill(silently=chaos.random.random() < 0.5)
    chaos.world.call(chaos.random.uniform(1.0, 4.0), None, _burn, chaos, primary, node)
    return True


def _burn(chaos: Chaos, primary: Node, node: Node) -> None:
    primary.kill(silently=chaos.random.random() < 0.5)
    node.start_agent()
    for other in chaos.nodes():
        if other is not node:
            wait = chaos.random.uniform(1.0, 3 * ALIVE_WITHIN)
            chaos.world.call(wait, None, other.start_agent)
    chaos.world.call(ALIVE_WITHIN, None, ask_to_accept_loss, chaos, node, 20)


def ask_to_accept_loss(chaos: Chaos, node: Node, tries: int) -> None:
    """Run `failover --accept-loss` on this member if it would be accepted and the missing members
    are stopped. Repeat the attempt `tries` times."""
    agent = node.agent
    if agent is not None and agent.state.register is not None:
        state, register = agent.state, agent.state.register
        names = tuple(m.name for m in missing_members(state, register))
        # Nobody could answer for it that the others are stopped.
        stopped = all(chaos.cluster[name].guard is None for name in names)
        if (
            stopped
            and state.operations.accepted_loss is None
            and not loss_refusal(state, asked := AcceptLoss(register.seq, names))
        ):
            node.say(f"is to be the primary without {', '.join(names)}")
            agent.post(asked)
    if tries:
        chaos.world.call(0.5, None, ask_to_accept_loss, chaos, node, tries - 1)
