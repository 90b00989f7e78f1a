"""Adopts a Patroni standby cluster. It accepts no writes, and the upstream cluster has all of its
data, so the first host that is adopted becomes the leader.
"""

from pgregent.core.errors import Refused
from pgregent.core.failover.standby_leader import led_by
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import Register
from pgregent.setup.adoption.decisions.adoption import (
    DataDir,
    Join,
    NothingToDo,
    PatroniState,
    TakeOver,
    already_member,
    check_scope,
    fresh_number,
)


def adopt_standby(
    own: Durable, data: DataDir, patroni: PatroniState, register: Register | None, *, now: float
) -> TakeOver | Join | NothingToDo:
    """Decide whether this member of a Patroni standby cluster is adopted as the leader or as an
    ordinary standby. `now` is in epoch seconds. Raises Refused if the adoption is unsafe."""
    me = own.incarnation
    in_force = check_scope(own, data, patroni, register)
    if own.register is not None:
        return already_member(me)
    if not data.is_standby:
        raise Refused(
            f"the data directory is a primary's, on timeline {data.timeline}, and the dynamic "
            "configuration has a section standby_cluster: remove that section (`patronictl "
            "edit-config`), or have Patroni demote this server",
            "not_standby",
        )
    if in_force is not None and in_force.primary != me:
        return Join(own)
    if in_force is not None:  # An earlier run was interrupted.
        return TakeOver(own, in_force.seq, in_force)
    number = fresh_number(register, now)
    why = f"{me.name} was adopted from Patroni as the leader of the standby cluster"
    led = led_by(me, number, number, data.system_id, why)
    return TakeOver(own, register.seq if register is not None else 0, led)
