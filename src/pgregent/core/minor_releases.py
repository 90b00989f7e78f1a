"""Which minor releases of PostgreSQL may write to the cluster's data.

Minor releases are normally interchangeable. But since November 2026 each new column has a version,
which stored composite values carry (src/backend/catalog/README.attver.md). An older server stores
values without it, and a newer one then refuses to read them. So the register names the newest
release that has been the primary, and a member whose release stores data differently is too old.
Nothing planned makes it the primary. An election does, if no other member can take over.

Versions are values of server_version_num. 0 means unknown, as for an agent of release 0.7, and is
never too old.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from pgregent.core.reasons import Reason
from pgregent.core.types.observation import PgState, Problem
from pgregent.core.types.problem_kinds import POSTGRES_TOO_OLD
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register
lazy from pgregent.core.state import State

FORMAT_CHANGES = (140025, 150020, 160016, 170012, 180007)
"""The releases that store data differently from their predecessors."""


def version_text(version: int) -> str:
    """Convert 150020 to "15.20"."""
    return f"{version // 10000}.{version % 10000}"


def needed_version(version: int, newest: int) -> int:
    """The release to which `version` must be updated before it writes to data that `newest` has
    written; 0 if it is recent enough, or of another major version."""
    if version // 10000 != newest // 10000:
        return 0
    return max((change for change in FORMAT_CHANGES if version < change <= newest), default=0)


def is_too_old(register: Register | None, version: int) -> bool:
    """Whether this release stores data differently from one that has been the primary."""
    return register is not None and bool(needed_version(version, register.newest_server_version))


def old_release_refusal(versions: Mapping[str, int], newest: int) -> str:
    """Why the members with these `versions` must not write to data that `newest` has written; empty
    if all may."""
    old = {name: v for name, v in sorted(versions.items()) if needed_version(v, newest)}
    if not old:
        return ""
    have = ", ".join(f"{name} has version {version_text(v)}" for name, v in old.items())
    needed = version_text(max(needed_version(version, newest) for version in old.values()))
    return Reason(
        "postgres_too_old",
        f"PostgreSQL {version_text(newest)} has been the primary, and cannot read all rows that a "
        f"version before {needed} would write, but {have}: update to {needed} or newer; see "
        "docs/upgrade.md#minor-releases-that-store-data-differently",
    )


def candidates_refusal(register: Register, records: Iterable[Record]) -> str:
    """Why a switchover to any of these members is refused; empty unless all are too old."""
    versions = {record.incarnation.name: record.server_version for record in records}
    if not all(is_too_old(register, version) for version in versions.values()):
        return ""
    return old_release_refusal(versions, register.newest_server_version)


def may_get_role(state: State, record: Record) -> bool:
    """Whether this primary may hand over to the release of that standby. One that is too old itself
    may when it shuts down, since a failover to the same standby would follow anyway."""
    register = state.register
    is_no_worse = state.operations.leaving and is_too_old(register, state.postgres.version)
    return bool(is_no_worse) or not is_too_old(register, record.server_version)


def downgrade_refusal(state: State) -> str:
    """Why a restart is refused that would start programs which are too old; empty otherwise."""
    register = state.register
    postgres = state.postgres
    if register is None or not state.running or is_too_old(register, postgres.version):
        return ""
    installed = {f"the bin directory of {state.me.name}": postgres.installed_version}
    return old_release_refusal(installed, register.newest_server_version)


def minor_release_problems(state: State) -> tuple[Problem, ...]:
    """The problem of a member that is too old."""
    register = state.register
    if register is None or state.is_kept:
        return ()
    needed = needed_version(state.postgres.version, register.newest_server_version)
    if not needed:
        return ()
    writes = "writes" if state.is_primary else "would, after a failover, write"
    text = (
        f"PostgreSQL {version_text(needed)} or newer has been the primary, and cannot read the "
        f"composite values that this member's {version_text(state.postgres.version)} {writes}"
    )
    return (Problem(kind=POSTGRES_TOO_OLD, text=text),)


def with_primary_version(state: State, register: Register) -> Register:
    """The register with its primary's release, if that is the newest so far. A release of another
    major version always counts, because it follows an upgrade, a rollback or a restore."""
    if register.electing or not register.term:
        return register
    version = _version_of_primary(state, register)
    newest = register.newest_server_version
    if not version or (version // 10000 == newest // 10000 and version <= newest):
        return register
    return replace(register, newest_server_version=version)


def _version_of_primary(state: State, register: Register) -> int:
    """The release that the register's primary runs, or is about to start."""
    if register.primary == state.me:
        return state.postgres.installed_version if state.stopped else state.postgres.version
    record = state.last_record(register.primary.name)
    runs = record is not None and record.state in (PgState.STANDBY, PgState.PRIMARY)
    return record.server_version if record is not None and runs else 0
