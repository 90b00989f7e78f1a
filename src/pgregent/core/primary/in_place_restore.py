"""A backup that the operator has restored, and promoted, in the primary's data directory.

That is how a Patroni cluster is restored in place: stop all members, delete its keys in the DCS,
empty the standbys' directories, and start all. The state beside the data directory still describes
the old cluster. The backup is served only once all others say that they have no data: so nothing is
given up, and none of them can have become the primary.
"""

from dataclasses import replace

from pgregent.core.reasons import Reason
from pgregent.core.state import State
from pgregent.core.state.roles import Primary
from pgregent.core.synchronous.sync_sets import single_server_set
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register, Term


def is_restored(state: State, register: Register) -> bool:
    """Whether a backup seems to have been restored into this stopped primary's data directory: the
    data is on another timeline than the one that this primary wrote."""
    postgres = state.postgres
    durable = state.durable
    role = state.role
    stopped = postgres.state is PgState.STOPPED and postgres.was_primary
    if not isinstance(role, Primary) or not stopped:
        return False
    # After a promotion the control file names an earlier timeline, until the next checkpoint.
    other = postgres.disk_timeline > register.term or postgres.disk_timeline == role.fenced_on
    return other and durable.promoted == register.term and durable.stage is Stage.NONE


def manual_timeline(state: State, register: Register) -> int:
    """The timeline to which this member's data was promoted without its agent; else 0."""
    postgres = state.postgres
    timeline = 0
    if postgres.state is PgState.PRIMARY and postgres.position is not None:
        timeline = postgres.position.timeline
    elif postgres.state is PgState.STOPPED and postgres.was_primary:
        timeline = 0 if state.is_as_upgraded else postgres.disk_timeline
    own = {state.durable.promoting, state.durable.promoted}
    own |= {t.term for t in register.terms if t.primary == state.me}
    return 0 if timeline in own else timeline


def has_restored_data(state: State) -> bool:
    """Whether this member, in whichever role, shows both signs of a restore: the DCS has lost the
    register, and somebody else has promoted the data. Only reports depend on this."""
    register = state.register
    if register is None or not register.term or not state.dcs.lost:
        return False
    if state.is_primary:
        return is_restored(state, register)
    return bool(manual_timeline(state, register))


def why_not_served(state: State, register: Register) -> Reason:
    """Explain why the restored backup is not started, and what the operator can do."""
    return Reason(
        "unknown_data",
        f"the data directory is on timeline {state.postgres.disk_timeline}, not {register.term}: "
        "if it is a restored backup, move the state directory away and run `pgregent adopt "
        "--standalone` on an empty DCS",
    )


def others_have_no_data(state: State, register: Register) -> bool:
    """Whether all other members say that the DCS has lost the register, and have no data."""
    names = {member.name for member in register.named} | state.peers.keys()
    records = (state.recent_record(name) for name in names - {state.me.name})
    return all(
        record is not None
        and record.state is PgState.ABSENT
        and record.dcs_lost
        and record.register is not None
        and record.register.is_copy_of(register)
        for record in records
    )


def serving_backup(state: State, register: Register) -> Register:
    """The register for a cluster that starts again from a restored backup. It lists no earlier
    terms, so a member that returns with old data sets that data aside and is cloned."""
    term = state.postgres.disk_timeline
    why = f"{state.me.name} starts the cluster from a restored backup"
    return replace(
        register,
        term=term,
        sync_sets=(single_server_set(state, state.me),),
        terms=(Term(term=term, primary=state.me, parent=0, start=0, why=why, at=state.epoch),),
        why=why,
    )
