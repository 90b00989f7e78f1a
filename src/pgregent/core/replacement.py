"""Decides whether a promoted standby cluster has replaced this cluster, and what follows from that.

Only the successor's register has that fact. The successor passes it on as a `Replacement`, to the
agents of its former upstream and in the archive's record of its owner. A replaced cluster is
closed to writers (cluster/closing.py) until the operator demotes or reopens it.
"""

from collections.abc import Collection

from pgregent.core.reasons import Reason
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import (
    ARCHIVE_FAILING,
    ARCHIVE_GAP,
    FOREIGN_ARCHIVE,
    REPLACED,
)
from pgregent.core.types.record import Record
from pgregent.core.types.register import REHEARSAL, REPLACEMENT, Register
from pgregent.core.types.replacement import Replacement

_DEFAULT_PORT = "5432"
_CONSEQUENCES = (ARCHIVE_FAILING, ARCHIVE_GAP, FOREIGN_ARCHIVE)


def system_ids(register: Register, former_system_id: str) -> set[str]:
    """Return the identifiers of the cluster's data, now and before its last major upgrade."""
    return {register.system_id, former_system_id} - {""}


def _first_term(register: Register, former_system_id: str) -> int:
    """Return the timeline from which on the cluster has written its present data; 0 if it has done
    so from the beginning."""
    restore = register.restore
    own_ids = system_ids(register, former_system_id)
    is_restored = restore is not None and restore.old_system_id not in own_ids
    return max(
        register.promotion.term if register.promotion else 0,
        restore.term if restore and is_restored else 0,
    )


def has_written(register: Register, former_system_id: str, *, system_id: str, parent: int) -> bool:
    """True if this cluster wrote the data of a successor, whose last timeline from its upstream was
    `parent`."""
    is_same_data = system_id in system_ids(register, former_system_id)
    return is_same_data and _first_term(register, former_system_id) <= parent


def announcement(register: Register, members: Collection[Record], slot: str) -> Replacement | None:
    """Return what this cluster has to say to its present or former upstream; None if nothing."""
    servers = tuple(sorted((one.host, str(one.port)) for one in members if one.host))
    if register.is_standby_cluster:
        end = next((one.position for one in members if one.incarnation == register.primary), None)
        if not register.last_term or end is None:
            return None
        return Replacement(
            system_id=register.system_id,
            parent=end.timeline,
            term=register.last_term,
            servers=servers,
            is_withdrawn=True,
            seq=register.seq,
        )
    promotion = register.promotion
    if promotion is None or promotion.kind not in (REPLACEMENT, REHEARSAL):
        return None
    return Replacement(
        system_id=promotion.system_id,
        parent=promotion.parent,
        term=promotion.term,
        servers=servers,
        slot=slot,
        is_confirmed=promotion.is_confirmed,
        is_withdrawn=promotion.kind == REHEARSAL,
        seq=register.seq,
    )


def after_notice(
    known: Replacement | None, new: Replacement, register: Register
) -> Replacement | None:
    """Return what a member of the cluster with this `register` knows once it has heard `new`."""
    if known is not None and not set(known.servers).isdisjoint(new.servers):
        if (new.term, new.seq) <= (known.term, known.seq):
            return known
        if new.is_withdrawn:
            # A demoted successor on a later timeline follows a third cluster, or none yet.
            return new if new.parent <= register.newest_term else known
    # A copy that was made from the successor's backups is on a later timeline.
    is_news = _replaces(new, register) and register.term < new.term
    is_latest = known is None or not _replaces(known, register) or new.term >= known.term
    return new if is_news and is_latest else known


def _replaces(notice: Replacement, register: Register) -> bool:
    if notice.is_withdrawn or register.is_standby_cluster:
        return False
    former_id = register.upgrade.old_system_id if register.upgrade else ""
    return has_written(register, former_id, system_id=notice.system_id, parent=notice.parent)


def in_force(known: Replacement | None, register: Register | None) -> Replacement | None:
    """Return the notice if the cluster is replaced, and has not been demoted yet."""
    return known if known and register and _replaces(known, register) else None


def why_no_primary_starts(known: Replacement | None, register: Register) -> str:
    """Return the reason to refuse a primary's planned stop; empty unless it is replaced."""
    why = Reason(
        REPLACED, "this cluster was replaced, so no primary would start; see `pgregent why`"
    )
    return why if in_force(known, register) else ""


def bars_archiving(known: Replacement | None, register: Register | None) -> bool:
    """True if the member may have WAL that the successor lacks. That remains so after the demotion,
    until `has_followed`."""
    if known is None or register is None or known.is_withdrawn:
        return False
    return register.is_standby_cluster or _replaces(known, register)


def has_followed(known: Replacement, register: Register, postgres: Postgres) -> bool:
    """True if the member's data has reached the successor's timeline, which ends the matter."""
    end = postgres.position if postgres.state is PgState.STANDBY else None
    return register.is_standby_cluster and end is not None and end.timeline >= known.term


def demote_command(notice: Replacement) -> str:
    hosts = ",".join(host for host, _ in notice.servers)
    ports = [port for _, port in notice.servers]
    port = ports[0] if len(set(ports)) == 1 else ",".join(ports)
    words = ["pgregent demote-cluster", f"--host {hosts}"]
    if port != _DEFAULT_PORT:
        words.append(f"--port {port}")
    if notice.slot:
        words.append(f"--primary-slot-name {notice.slot}")
    return " ".join(words)


def describe(notice: Replacement) -> str:
    return (
        f"this cluster was replaced by its standby cluster, which is on timeline {notice.term} or "
        f"later: run `{demote_command(notice)}` here; only if that promotion was a mistake, run "
        "`pgregent promote-cluster --rehearsal` there instead or, if that cluster is gone, "
        "`pgregent promote-cluster --reopen` here"
    )


def without_consequences(problems: tuple[Problem, ...]) -> tuple[Problem, ...]:
    """Leave out the problems that only follow from a replacement, if there is one."""
    if all(problem.kind != REPLACED for problem in problems):
        return problems
    return tuple(problem for problem in problems if problem.kind not in _CONSEQUENCES)
