"""Decides which of a server's objects and settings prevent a major upgrade, or are lost by it. It
uses no I/O. `major` is always the new version."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from pgregent.common.utilities.postgresql_versions import Since
from pgregent.member.health.findings import Finding
from pgregent.member.health.obstacles import note
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.upgrade.policy import blocker
from pgregent.operations.upgrade.steps.facts import Cluster, Database, Slot
from pgregent.operations.upgrade.steps.programs import ORIGINS, ORIGINS_DEFAULT
from pgregent.postgres.needs.model import Kind, Need
from pgregent.postgres.pgbackrest import calls as pgbackrest
from pgregent.postgres.queries.archive import ARCHIVE_SLOT

MANY_LARGE_OBJECTS = 10_000
LONG_BACKLOG = 4
_LOCKS = "max_locks_per_transaction"


@dataclass(frozen=True, slots=True, kw_only=True)
class Activity:
    """What a server is doing. `streaming` has the applications that get WAL without a slot."""

    is_standby: bool
    prepared: Sequence[str]
    closed_databases: Sequence[str]
    streaming: Sequence[str]
    subscriptions: Sequence[str]
    origins: Sequence[str]
    is_delayed: bool
    is_paused: bool


def of_primary(activity: Activity) -> Iterator[Finding]:
    if found := activity.prepared:
        yield blocker(
            f"pg_upgrade cannot keep prepared transactions ({', '.join(found[:5])}): commit "
            "them, or roll them back"
        )
    if found := activity.closed_databases:
        yield blocker(
            f"databases {', '.join(found)} accept no connections: set ALLOW_CONNECTIONS, or drop "
            "them if nobody needs them"
        )


def of_consumers(
    config: ServerConfig, members: Sequence[str], slots: Sequence[Slot], streaming: Sequence[str]
) -> Iterator[Finding]:
    """Report on those who get the primary's changes."""
    for slot in slots:
        if slot.database and not slot.active:
            yield blocker(
                f"logical slot {slot.name} cannot be kept, because its consumer is not "
                "connected and would miss changes: start the consumer, or drop the slot"
            )
        elif slot.database:
            yield note(
                f"logical slot {slot.name} is kept; writes also wait until its consumer has "
                "confirmed the last commit"
            )
    own = {ARCHIVE_SLOT, *map(config.slot_of, members)}
    others = [f"slot {s.name}" for s in slots if not s.database and s.name not in own]
    others += [name for name in streaming if name.partition("@")[0] not in members]
    if others:
        yield note(
            f"physical replication to {', '.join(others)} ends: a standby cluster or another "
            "standby must be cloned again, and pg_receivewal needs an empty directory"
        )


def of_standby(
    config: ServerConfig,
    members: Sequence[str],
    activity: Activity,
    slots: Sequence[Slot],
    copied_slots: Collection[str],
) -> Iterator[Finding]:
    """Yield what a standby would lose. The agent has copied `copied_slots` from the primary."""
    if activity.is_paused:
        yield note("replay is paused, so this standby would be cloned: run pg_wal_replay_resume()")
    if config.nostream or activity.is_delayed:
        yield note(
            "this standby will probably be cloned, because it gets or replays WAL late: its "
            "disk needs room for a second copy"
        )
    own = {ARCHIVE_SLOT, *map(config.slot_of, members), *config.slots.physical_slots, *copied_slots}
    if lost := [slot.name for slot in slots if slot.name not in own]:
        yield note(f"this standby's slots {', '.join(lost)} cannot be kept")


def of_subscriptions(
    config: ServerConfig, cluster: Cluster, activity: Activity, old: int, major: int
) -> Iterator[Finding]:
    """Report on what this cluster receives by logical replication. `old` is the running version."""
    subscriptions = activity.subscriptions
    limit = {**config.unknown_parameters, **config.parameters}.get(ORIGINS, ORIGINS_DEFAULT)
    if major >= Since.ORIGINS_LIMIT and len(subscriptions) > int(limit):
        yield blocker(
            f"PostgreSQL {major} allows {limit} subscriptions: raise {ORIGINS} under "
            "postgresql.parameters in this member's file, and run `pgregent reload`"
        )
    if activity.is_standby:
        return
    if subscriptions and old < Since.UPGRADE_KEEPS_SLOTS:
        yield note(
            f"subscriptions {', '.join(subscriptions)} come back disabled, and without their "
            "positions: stop their publishers' writes first, and afterwards run ALTER "
            "SUBSCRIPTION … ENABLE and … REFRESH PUBLICATION WITH (copy_data = false)"
        )
    if origins := activity.origins:
        yield note(f"replication origins {', '.join(origins)} and their positions are lost")
    if cluster.settings["track_commit_timestamp"] == "on":
        yield note("the commit timestamps of existing rows are lost")


def of_lock_table(cluster: Cluster, databases: Sequence[Database]) -> Iterator[Finding]:
    """Yield a blocker if the rehearsal's pg_dump would fill the lock table, and fail queries."""
    largest = max(databases, key=lambda database: database.tables)
    if largest.tables > cluster.lock_table_size:
        needed = (largest.tables // cluster.lock_table_size + 1) * int(cluster.settings[_LOCKS])
        yield blocker(
            f"pg_dump has to lock the {largest.tables} tables of database {largest.name}, and "
            f"there is room for {cluster.lock_table_size} locks: raise {_LOCKS} to {needed} with "
            "`pgregent edit-config`, and run `pgregent restart --pending`"
        )


def of_lock_setting(parameters: Collection[str], old: int, major: int) -> Iterator[Finding]:
    if old < Since.HALVED_LOCK_TABLE <= major and _LOCKS in parameters:
        yield note(
            f"PostgreSQL {major} has room for only half as many locks with the same {_LOCKS}: "
            "double it first with `pgregent edit-config`"
        )


def of_archive(cluster: Cluster, waiting: int) -> Iterator[Finding]:
    """Yield the notes on backups and archiving. `waiting` files are ready for the archive."""
    if cluster.settings["archive_mode"] == "off":
        yield note("earlier backups restore only with the old version: take a new one")
        return
    yield note(
        "take a new base backup at once: earlier ones restore only up to the upgrade, and a "
        "cluster that reads the archive must be cloned again"
    )
    command = cluster.settings["archive_command"]
    if "pgbackrest" in command and not pgbackrest.is_archive_push(command):
        yield note("archiving will fail until you run `pgbackrest stanza-upgrade`")
    if waiting > LONG_BACKLOG:
        yield note(f"{waiting} WAL files are not archived yet, and writes will wait for that")


def of_undumped(databases: Sequence[Database]) -> Iterator[Finding]:
    for one in databases:
        if one.undumped:
            yield note(
                f"{', '.join(one.undumped[:10])} in database {one.name} would be lost, because "
                "pg_upgrade does not keep objects in the system's schemas: move them to another one"
            )


def of_large_objects(databases: Sequence[Database]) -> Iterator[Finding]:
    if (count := sum(one.large_objects for one in databases)) > MANY_LARGE_OBJECTS:
        yield note(f"the estimate leaves out the time for {count} large objects")


def of_extensions(
    needs: Iterable[Need], available: Mapping[str, str], version: str
) -> Iterator[Finding]:
    """Compare the extensions with the default versions that are `available` in `version`."""
    for one in (need for need in needs if need.kind is Kind.EXTENSION):
        if one.name not in available:
            yield blocker(
                f"database {one.database} uses the extension {one.name}: install it for "
                f"PostgreSQL {version}, or drop it"
            )
        elif one.version != available[one.name]:
            yield note(
                f"in database {one.database}, run ALTER EXTENSION {one.name} UPDATE "
                f"afterwards (from {one.version} to {available[one.name]})"
            )
