"""Whether this standby's C library or ICU sorts text differently from the rest of the cluster.

Such a standby misses rows in index scans, and as the primary it would accept duplicate keys. It is
at fault only if a collation's version differs both from the one that the catalog records, and from
the primary's. If all members differ from the record alike, no other member would do better.

Each member publishes the versions of its libraries. Only a standby that knows of other versions
than its own looks into the databases, so members with the same libraries have no work.

Changes: readers.
"""

from collections.abc import Iterable

from pgregent.core.state import State
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import COLLATION_MISMATCH

_UNCHECKED = Problem(
    kind=COLLATION_MISMATCH,
    text="the members have different versions of the C library or ICU, so this one gets no "
    "read-only sessions until its databases are checked",
)


def note_collation_versions(state: State) -> None:
    """Remember the other members' versions, which a new agent knows only once its server runs."""
    before = state.readers.collation_versions
    state.readers.collation_versions = {
        name: versions
        for name, peer in state.peers.items()
        if peer.record is not None
        and peer.record.collation_versions is not None
        and (versions := peer.record.collation_versions or before.get(name))
    }


def has_other_libraries(state: State) -> bool:
    """Whether any member is known to have other versions than this one."""
    own = state.postgres.collations.versions
    return bool(own) and any(own != other for other in state.readers.collation_versions.values())


def collation_problems(state: State) -> tuple[Problem, ...]:
    """The problem of a standby that sorts differently, or may do so and is not checked yet."""
    if not has_other_libraries(state) or state.is_primary or _is_kept(state):
        return ()
    own = state.postgres.collations
    for other in _references(state):
        providers = {_provider(version) for version in own.versions if version not in other}
        if own.mismatches is None and providers:
            return (_UNCHECKED,)
        for mismatch in own.mismatches or ():
            if _provider(mismatch.version) in providers and mismatch.version not in other:
                text = (
                    "this member may sort text differently from the indexes and from the other "
                    f"members, so it gets no read-only sessions: {mismatch.text}"
                )
                return (Problem(kind=COLLATION_MISMATCH, text=text),)
    return ()


def is_known_to_differ(state: State) -> bool:
    """Whether the check of the databases has confirmed this standby's problem."""
    return state.postgres.collations.mismatches is not None and bool(collation_problems(state))


def _is_kept(state: State) -> bool:
    """Whether an upgrade keeps this member stopped, with the libraries that suit its own data."""
    register = state.register
    is_named = register is not None and register.kept_member == state.me.name
    return is_named and not state.postgres.postmaster_runs


def _references(state: State) -> Iterable[tuple[str, ...]]:
    """The versions to compare with: the last that the primary has reported, even if it has failed
    since. If there are none, as from an upstream cluster, all other members'."""
    known = state.readers.collation_versions
    register = state.register
    if register is None or register.is_standby_cluster or register.primary.name not in known:
        return known.values()
    return (known[register.primary.name],)


def _provider(version: str) -> str:
    return version.partition(" ")[0]
