"""Decides whether the new site has the old site's last commit. Silence proves nothing."""

from collections.abc import Sequence

from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.types.register import Position
from pgregent.operations.standby_cluster.switch.decisions.answers import ServerState
from pgregent.operations.standby_cluster.switch.decisions.situation import Site, SwitchRecord


def why_not_arrived(new: Site, old: Site, record: SwitchRecord) -> str:
    """Say what the promotion has to wait for, after the old site's demotion was requested."""
    demotion = old.register.demotion
    # An agent that is cut off may still report the demotion of an earlier switch.
    if demotion is None or demotion.timeline < record.term:
        return f"waiting for the first site to stop its writes; {old.leader_state}"
    end = demotion.checkpoint_lsn + 1
    if not demotion.checkpoint_lsn:
        name = demotion.primary.name
        last = old.progress.get(name)
        if last is None or last.incarnation != demotion.primary.id or not last.has_replayed_all:
            return f"waiting for {name} to find the end of its WAL, as it did not shut down cleanly"
        end = last.replayed
    return _why_behind(new, Position(demotion.timeline, end)) or _why_slots_lag(new, old)


def has_restarted(new: Site, servers: Sequence[ServerState], record: SwitchRecord) -> bool:
    """Whether the upstream has written WAL after the shutdown checkpoint that counts so far."""
    leader = new.progress.get(new.leader)
    if leader is None:
        return False
    return any(max(record.lsn, 1) <= leader.shutdown_lsn < server.written for server in servers)


def why_not_stopped(new: Site, servers: Sequence[ServerState], record: SwitchRecord) -> str:
    """Say what the promotion has to wait for, if the operator stops the upstream."""
    if not servers:
        return f"waiting for {new.leader} to look at the upstream"
    for server in servers:
        if server.failure and not server.is_stopped:
            return f"waiting until the host of {server.address} refuses connections to that port"
        if not server.is_stopped:
            return f"waiting for you to stop {server.address}"
    leader = new.progress.get(new.leader)
    # The record may begin at `lsn`, but an earlier one is from an earlier shutdown.
    if leader is None or leader.shutdown_lsn < max(record.lsn, 1):
        return (
            f"waiting for {new.leader} to replay the shutdown checkpoint; if it does not, start "
            "the upstream, let this cluster stream, and stop it again in the fast mode"
        )
    if leader.received > leader.replayed:
        return f"waiting for {new.leader} to replay its WAL"
    return _why_behind(new, Position(leader.timeline, leader.replayed))


def _why_behind(new: Site, end: Position) -> str:
    """The leader must have replayed the WAL up to `end`. The members that would take its place if
    it failed now must have received that."""
    for name in new.successors:
        found = new.progress.get(name)
        if found is None or not found.replayed:
            return f"waiting for PostgreSQL on {name}, which must have the last commit"
        reached = found.replayed if name == new.leader else found.received
        if found.timeline != end.timeline or reached < end.lsn:
            return (
                f"waiting for the last commit: {name} is at {format_lsn(reached)} on timeline "
                f"{found.timeline}, and needs {format_lsn(end.lsn)} on timeline {end.timeline}"
            )
    return ""


def _why_slots_lag(new: Site, old: Site) -> str:
    if (originals := old.logical_slots) is None:
        return f"waiting for {old.leader} to list its logical slots"
    leader = new.progress[new.leader]
    for name, confirmed in sorted(leader.slots.items()):
        if confirmed < min(originals.get(name, 0), leader.replayed):
            return f"waiting for the copy of logical slot {name} on {new.leader} to catch up"
    return ""


def uncopied_slots(new: Site, old: Site) -> set[str]:
    """Return the old site's logical slots that the new site's leader lacks."""
    leader = new.progress.get(new.leader)
    return set(old.logical_slots or ()) - set(leader.slots if leader else ())
