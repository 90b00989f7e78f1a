"""Defines faults that impair a server without killing it, and checks the reaction to each."""

from collections.abc import Callable

from pgregent.core.timing import short_lease_seconds
from pgregent.core.types.observation import PgState
from tests.rigs.sim.chaos import OPERATOR_AFTER, Chaos
from tests.rigs.sim.cluster import Cluster
from tests.rigs.sim.fake_postgres import CUT_AT_DAMAGE, Server
from tests.rigs.sim.faults import Fault, lose_data_of
from tests.rigs.sim.node import Node
from tests.rigs.sim.operators import ask_to_accept_loss
from tests.rigs.sim.sick_port import CLONE_ERROR, SickPort

NEVER = float("inf")
REPLACED_WITHIN = 15.0
"""A primary that accepts no login must be replaced within this many seconds."""
CLONES_FOR, MOST_CLONES = 35.0, 5
"""Within CLONES_FOR seconds, a failing clone may cost the primary MOST_CLONES checkpoints."""


class SickCluster(Cluster):
    """Simulates a cluster whose agents can detect the faults of this module."""

    port_class = SickPort


# --- the faults ----------------------------------------------------------------------------------


def _set_for_a_while(chaos: Chaos, owner: object, name: str, value: object) -> bool:
    """Set an attribute of `owner` for the duration of a fault. Return False if it is already
    set."""
    before = getattr(owner, name)
    if before not in (False, NEVER):
        return False
    setattr(owner, name, value)
    chaos.later(lambda: setattr(owner, name, before))
    return True


def damage_wal(chaos: Chaos) -> bool:
    """Hold back replay on a standby, and then damage a record that it has not replayed yet."""
    server = chaos.standby().server
    if server is None or server.state is not PgState.STANDBY or not server.settled:
        return False
    server.blocked = True
    chaos.world.call(chaos.random.uniform(0.2, 1.0), None, _damage, chaos, server)
    chaos.world.call(chaos.random.uniform(1.0, 3.0), None, server.end_readers)
    return True


def _damage(chaos: Chaos, server: Server) -> None:
    """Damage a record that the standby has not replayed, if the primary has an intact copy."""
    disk, register = server.disk, chaos.register
    if not (server.alive and server.blocked) or disk.damaged >= 0 or register is None:
        return
    primary = chaos.cluster[register.primary.name]
    backlog = [record for record in disk.log if record.lsn > server.replayed]
    if backlog and primary is not server.node and primary.disk.has_intact(backlog[-1]):
        server.node.damage_wal(chaos.random.randrange(len(backlog)))


def lock_catalog(chaos: Chaos) -> bool:
    """Lock pg_authid on the primary for a while, as VACUUM FULL does. Standbys replay the lock."""
    server = chaos.cluster.primary.server if chaos.register else None
    if server is None or not server.is_promoted or server.closed or server.stopping:
        return False
    if not server.accepts_logins:
        return False

    def hold(holds: bool) -> None:
        if not server.stopping:
            server.node.say("pg_authid is locked" if holds else "pg_authid is released")
            server.holds_lock = holds
            server.append()

    hold(True)
    chaos.later(lambda: chaos.world.call(0.0, server.proc, hold, False))
    return True


def exhaust_processes(chaos: Chaos) -> bool:
    """Make forks fail on a host or in its server. Existing sessions and walsenders continue."""
    node = chaos.node()
    owner = chaos.random.choice((node, node.server or node))
    node.say("its host cannot fork" if owner is node else "postgres cannot fork")
    return _set_for_a_while(chaos, owner, "out_of_processes", True)


def starve_agent(chaos: Chaos) -> bool:
    """Simulate a CPU limit under which the agent runs only now and then, while PostgreSQL commits.
    Each stall is shorter than the leases; the fault "freeze agent" has longer ones."""
    node, world = chaos.node(), chaos.world
    if not _set_for_a_while(chaos, node, "throttled_since", world.now):
        return False
    since, settings = world.now, node.settings
    lease = settings.lease
    if not settings.synchronous:
        lease = min(lease, short_lease_seconds(settings))

    def stall() -> None:
        if node.throttled_since != since:
            return
        seconds = world.random.uniform(0.0, 0.3 * lease)
        if node.agent is not None:
            node.agent.proc.frozen += 1
            world.call(seconds, None, world.thaw, node.agent.proc)
        world.call(seconds + world.random.uniform(0.05, 0.2), None, stall)

    node.say("its CPU limit is used up")
    stall()
    return True


def remove_locale(chaos: Chaos) -> bool:
    """Remove a database's locale from a standby's host for a while."""
    node = chaos.standby()
    node.say("its host lacks a locale")
    return _set_for_a_while(chaos, node, "lacks_locale_since", chaos.world.now)


def fail_clones(chaos: Chaos) -> bool:
    """Delete a standby's data, if the cluster can spare it, and make its clones fail for a
    while."""
    node = chaos.standby()
    return lose_data_of(chaos, node) and _set_for_a_while(chaos, node, "clones_fail", True)


def hang_tablespace(chaos: Chaos) -> bool:
    """Make a tablespace's disk hang. Commits continue, but checkpoints and replay wait."""
    node = chaos.node()
    if node.tablespace_hangs:
        return False

    def recover() -> None:
        node.tablespace_hangs_since = NEVER
        if (server := node.server) is not None and server.settled and not server.is_promoted:
            chaos.world.call(0.0, server.proc, server.replay, node.disk.end)

    node.say("the disk of a tablespace hangs")
    node.tablespace_hangs_since = chaos.world.now
    chaos.later(recover)
    return True


def settle(chaos: Chaos, seconds: float) -> str:
    """Run until the cluster is healthy, like Cluster.settle, with an operator's help.

    The vote of a standby that was restarted with damaged WAL does not count, so the operator may
    have to accept a loss. No commit may really be lost, since an intact copy exists.
    """
    cluster = chaos.cluster
    problem = cluster.settle(OPERATOR_AFTER)
    if problem and chaos.world.struck[CUT_AT_DAMAGE]:
        for node in chaos.nodes():
            ask_to_accept_loss(chaos, node, 20)
    problem = problem and cluster.settle(seconds - OPERATOR_AFTER)
    if lost := cluster.checker.given_up:
        cluster.checker.broken(f"S1: {lost} was given up, although a member had an intact copy")
    return problem


# --- the right outcomes, if nothing else is wrong ------------------------------------------------


def _primary_stays(seconds: float, pace: float) -> Callable[[Cluster], None]:
    def check(cluster: Cluster) -> None:
        primary, servers = cluster.primary, {node: node.server for node in cluster.nodes.values()}
        cluster.pace = pace
        cluster.run(seconds)
        if cluster.primary is not primary:
            cluster.checker.broken(f"L5: {primary.name} was replaced, which could not help")
        for node, server in servers.items():
            if node.server is not server:
                cluster.checker.broken(f"L5: {node.name} was stopped, which could not help")

    return check


def _is_replaced(cluster: Cluster, old: Node) -> bool:
    """Run until another member accepts logins as the primary; return whether that was in time."""

    def is_done() -> bool:
        server = cluster.primary.server
        is_new = server is not None and server.node is not old
        return server is not None and is_new and server.is_promoted and server.accepts_logins

    return cluster.run(REPLACED_WITHIN, is_done)


def _primary_is_replaced(cluster: Cluster) -> None:
    old = cluster.primary
    if not _is_replaced(cluster, old) and len(cluster.nodes) > 1:
        cluster.checker.broken(f"L6: {old.name} accepts no login, and was not replaced in time")


def _lock_is_waited_for(cluster: Cluster) -> None:
    """Check that a locked catalog causes no failover. In some runs, then kill the primary, and
    check that a promotion releases the lock."""
    _primary_stays(12.0, 1.0)(cluster)
    if len(cluster.nodes) > 1 and cluster.world.chance(0.5):
        cluster.primary.kill_server()
        _primary_is_replaced(cluster)


def _standby_with_locale_wins(cluster: Cluster) -> None:
    old = cluster.primary
    cluster.run(7.0)
    has_better = any(n is not old and n.lacks_locale_since == NEVER for n in cluster.nodes.values())
    old.kill_server()
    _primary_is_replaced(cluster)
    if has_better and cluster.primary.lacks_locale_since != NEVER:
        cluster.checker.broken(f"L7: {cluster.primary.name} was promoted without the locale")


def _clones_back_off(cluster: Cluster) -> None:
    cluster.run(CLONES_FOR)
    failure = (cluster.primary.name, "a clone fails after its checkpoint")
    count = sum(line[1:] == failure for line in cluster.world.trace)
    if count > MOST_CLONES:
        cluster.checker.broken(f"L8: {count} clones failed within {CLONES_FOR:.0f} s")
    for node in cluster.nodes.values():
        state = node.agent.state if node.agent and node.clones_fail else None
        if state is not None and state.running_effect is None and CLONE_ERROR not in state.why:
            cluster.checker.broken(f"L3: {node.name} names no cause: {state.why}")


def _damage_loses_nothing(cluster: Cluster) -> None:
    """Kill the primary before or after the standby finds the damage. S1 detects any lost commit."""
    cluster.pace = 0.2
    cluster.run(cluster.world.random.uniform(1.0, 5.0))
    cluster.primary.kill()
    cluster.run(5.0)


_SICKNESSES: dict[str, tuple[Fault, Callable[[Cluster], None]]] = {
    "damaged WAL": (damage_wal, _damage_loses_nothing),
    "a catalog is locked": (lock_catalog, _lock_is_waited_for),
    "cannot fork": (exhaust_processes, _primary_is_replaced),
    "CPU limit": (starve_agent, _primary_stays(12.0, 0.5)),
    "a locale is missing": (remove_locale, _standby_with_locale_wins),
    "clones fail": (fail_clones, _clones_back_off),
    "a tablespace hangs": (hang_tablespace, _primary_stays(45.0, 5.0)),
}
FAULTS = {name: fault for name, (fault, _) in _SICKNESSES.items()}
OUTCOMES = {name: outcome for name, (_, outcome) in _SICKNESSES.items()}
"""This maps each fault to a function that runs the cluster under it, and checks the reaction."""
