"""What a standby does that has received WAL which it cannot replay.

The standby may have confirmed commits that lie after the damage. So it votes with its full end of
WAL: a lower position would let a member win that lacks those commits. But the standby is not
promoted, and no other voter takes WAL from it. It repairs its WAL from a member that has replayed
the same records. It gives up the WAL after the damage only if a primary serves, if the operator
accepts the loss, or in a standby cluster.

Changes: durable, rejoining, server.
"""

from dataclasses import replace

from pgregent.core.effects import RepairWal, Stop
from pgregent.core.requests import renew_incarnation, request
from pgregent.core.state import State
from pgregent.core.state.server import WalRepair
from pgregent.core.timing import RETRY_AFTER
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import MEMBER_UNFIT
from pgregent.core.types.record import Record
from pgregent.core.types.register import Position, Register
from pgregent.core.wal.high_water import raise_high_water
from pgregent.core.wal.timelines import fork_from


def damage_problem(lsn: int) -> Problem:
    """The problem of a standby whose replay cannot get past `lsn`."""
    where = f"{lsn >> 32:X}/{lsn & 0xFFFFFFFF:X}"
    return Problem(
        kind=MEMBER_UNFIT, text=f"the WAL record at {where} is damaged, so replay cannot continue"
    )


def replayable_end(member: Postgres | Record) -> Position | None:
    """The member's end of WAL, without the part that it is known to be unable to replay."""
    end = member.position
    return Position(end.timeline, member.replay_lsn) if end and member.damaged_wal else end


def repair_wal(state: State, register: Register) -> float:
    """If this standby's WAL is damaged, try to repair it from another member. Returns the seconds
    for which the damage has remained unrepaired, or 0 if there is nothing to repair."""
    postgres = state.postgres
    server = state.server
    end = postgres.position
    if end is None or not postgres.damaged_wal or isinstance(state.running_effect, Stop):
        return 0.0
    # After a restart its WAL seems to end at the damage, and has to count as lost then. `end` may
    # be too high for that mark: behind damage, a torn record is not always recognised.
    raise_high_water(state, state.me.id, Position(end.timeline, postgres.replay_lsn + 1))
    if state.durable.promoting and state.running_effect is None:
        # PostgreSQL is asked to promote only after all replay, so there is no promotion to abort.
        state.durable = replace(state.durable, promoting=0)
    text = damage_problem(postgres.replay_lsn).text
    if server.repair is None or server.repair.lsn != postgres.replay_lsn:
        server.repair = WalRepair(lsn=postgres.replay_lsn, since=state.now)
    repair = server.repair
    sources = _intact_copies(state, register, end)
    if state.settings.paused:
        state.explain("damaged_wal", f"{text}; it is repaired once the cluster is resumed")
        repair.since = state.now
    elif sources:
        state.explain(
            "damaged_wal", f"{text}; repairing it from {', '.join(e.source.name for e in sources)}"
        )
        due = state.now >= repair.next_at
        if due and request(state, sources[repair.attempts % len(sources)]):
            repair.attempts += 1
            repair.next_at = state.now + RETRY_AFTER
    else:
        state.explain(
            "damaged_wal",
            f"{text}; waiting for a member that has replayed it: start such a member; only if "
            "there is none and no primary, run `pgregent failover --accept-loss`",
        )
    return state.now - repair.since


def is_beyond_repair(state: State, register: Register) -> bool:
    """Whether this standby's WAL is damaged, and no running member is known to have a copy that a
    repair could use."""
    end = state.postgres.position
    return bool(end and state.postgres.damaged_wal and not _intact_copies(state, register, end))


def _intact_copies(state: State, register: Register, end: Position) -> list[RepairWal]:
    """The possible repairs: one for each running member that has replayed the WAL record which is
    damaged on this standby, and so has an intact copy of it."""
    found: list[RepairWal] = []
    fork = fork_from(register, end.timeline)
    start = state.postgres.replay_lsn
    for name in sorted(state.peers):
        record = state.recent_record_or_dcs(name)
        if record is None or record.position is None or record.has_cascaded_wal:
            continue
        # Any other primary may have been promoted manually.
        is_primary = record.state is PgState.PRIMARY and record.incarnation == register.primary
        timeline = record.position.timeline
        common = min(end.lsn, record.replay_lsn)
        if timeline != end.timeline:
            common = min(common, fork.start) if fork and timeline == register.term else 0
        if common > start and (is_primary or record.state is PgState.STANDBY):
            found.append(RepairWal(record.incarnation, start, Position(timeline, common)))
    return found


def give_up_damaged_wal(state: State) -> None:
    """Discard the WAL from the damaged record on, by restarting PostgreSQL. The member gets a new
    identity (incarnation), so that no election relies on it for the discarded commits."""
    text = damage_problem(state.postgres.replay_lsn).text
    state.explain("damaged_wal", f"{text}; restarting PostgreSQL without the WAL from there on")
    if request(state, Stop(immediate=False), preempt=not isinstance(state.running_effect, Stop)):
        state.announce("restart", state.why)
        renew_incarnation(state)
        state.rejoining.restarted_for_damage_at = state.postgres.replay_lsn
