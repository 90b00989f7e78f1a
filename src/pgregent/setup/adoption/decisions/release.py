"""Giving a cluster back to Patroni: what is refused, and what is written.

The register is marked as released instead of being deleted, because an agent would restore a
missing register from its own copy. Normally only the primary's host may release it, after a clean
shutdown. Then no member can acknowledge a commit, and none can be elected. No shutdown is needed if
no agent has changed the register since the adoption, or if Patroni has promoted a primary since:
any running server is then Patroni's.
"""

from dataclasses import dataclass

from pgregent.core.cluster.adopted import is_untouched
from pgregent.core.errors import Refused
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import NOBODY, RELEASED_AS_PLAIN, RELEASED_ON, Handback, Register
from pgregent.setup.adoption.decisions.adoption import PatroniState, why_superseded


@dataclass(frozen=True, slots=True, kw_only=True)
class Stopped:
    """How this member's data directory was left, if no server runs there."""

    timeline: int
    clean: bool
    was_primary: bool


@dataclass(frozen=True, slots=True)
class Release:
    """The decision to give the cluster back to Patroni: write `register` to the DCS if the version
    there is still `expected` (0: no register). `is_last_primary`: this member was verified to be
    the last primary, and to have shut down cleanly."""

    expected: int
    register: Register
    is_last_primary: bool


def release(
    own: Durable,
    data: Stopped,
    register: Register | None,
    *,
    live: tuple[str, ...],
    patroni: PatroniState,
    as_plain: bool = False,
) -> Release | None:
    """Decide what to write to the DCS before this member is given back to Patroni; None if the
    cluster is already released. `live` lists the members whose agents run. `as_plain`: the server
    goes on without any manager. Raises Refused if the release is unsafe."""
    if live:
        raise Refused(
            f"agents of this cluster still run: {', '.join(live)}; stop all of them first, and if "
            "one was killed, wait until its key expires (10 s, or longer with a long "
            "failover_timeout)",
            "still_running",
        )
    if register is not None and register.is_released_to_patroni:
        return None
    known = register or own.register
    late = known is not None and bool(why_superseded(known, patroni))
    if known is None or (register is None and not late):
        raise Refused(
            "the DCS has no register of this cluster, so there is nothing to release; if the DCS "
            "was emptied, start the agents, which restore the register",
            "no_register",
        )
    is_last_primary = not late and not known.is_standby_cluster and not is_untouched(known)
    if is_last_primary:
        _check_last_primary(own, data, known, patroni)
    # If Patroni has a newer primary, any host may do it: that primary may be all that is left. In a
    # standby cluster, no host has commits that the others could lack.
    elif not late and not known.is_standby_cluster and own.incarnation != known.primary:
        raise Refused(f"release the primary, {known.primary.name}, first", "primary_first")
    expected = register.seq if register is not None else 0
    return Release(expected, _released(own.incarnation.name, known, as_plain), is_last_primary)


def _check_last_primary(
    own: Durable, data: Stopped, register: Register, patroni: PatroniState
) -> None:
    if patroni.running:
        running = ", ".join(patroni.running)
        raise Refused(
            f"Patroni already runs in this scope: {running}; stop it first (if it was killed, its "
            "keys in the DCS last for `ttl`)",
            "patroni_runs",
        )
    if register.electing or register.term == 0:
        raise Refused(
            "the cluster has no primary, because an election is in progress: start the agents, "
            "and stop them once there is a primary",
            "no_primary",
        )
    name = register.primary.name
    if own.incarnation != register.primary:
        raise Refused(f"release the primary, {name}, first", "primary_first")
    if not (data.clean and data.was_primary and data.timeline == register.term):
        raise Refused(
            f"PostgreSQL on {name} was not shut down cleanly as the primary of term "
            f"{register.term}: start the agents, and stop them again, {name} last",
            "unclean_shutdown",
        )


def is_released_on(register: Register | None, name: str) -> bool:
    """Whether this member has released the register. Any other one may lack commits."""
    handback = register.handback if register else None
    return handback is not None and handback.member == name


def _released(name: str, register: Register, as_plain: bool) -> Register:
    what = RELEASED_AS_PLAIN if as_plain else "the cluster was released to Patroni"
    return Register(
        seq=register.seq + 1,
        round=register.round,
        term=0,
        primary=NOBODY,
        sync_sets=(),
        electing=False,
        system_id=register.system_id,
        terms=(),
        why=f"{what}{RELEASED_ON}{name}",
        released=True,
        stored_handback=Handback(member=name, as_plain=as_plain),
    )
