"""Checks whether this member could run another version of PostgreSQL. Only a temporary directory
is written; on the primary, a copy of the schema is upgraded in it."""

import asyncio
import contextlib
import os
import shutil
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from pgregent.adapters.postgres import conf_format, preflight, slot_files, sql, tablespaces
from pgregent.adapters.postgres.archive import archive_status
from pgregent.adapters.postgres.conf import dry_run
from pgregent.adapters.postgres.process import installation
from pgregent.adapters.postgres.server_config import ARCHIVE_SLOT, LogicalSlotConfig, ServerConfig
from pgregent.adapters.postgres.slots import member_copies
from pgregent.backups.repositories import pgbackrest
from pgregent.core.errors import Refused, Unavailable
from pgregent.upgrade.check import logins, rehearsal
from pgregent.upgrade.check.report import Report
from pgregent.upgrade.steps import directories, facts
from pgregent.upgrade.steps.programs import (
    ORIGINS,
    ORIGINS_DEFAULT,
    Installed,
    Programs,
    workspace,
)
from pgregent.utilities.postgresql_versions import Since

WORK_DIR = "upgrade-check"
"""In the state directory."""
_NEW_PROGRAMS = (
    "pg_upgrade",
    "pg_ctl",
    "pg_resetwal",
    "pg_dump",
    "pg_dumpall",
    "pg_restore",
    "psql",
)
_SPARE_BYTES = 100 << 20
_COPIES = 3
"""How many copies of the catalogs a member holds at most: two clusters and a dump or bundle."""
_MANY_LARGE_OBJECTS = 10_000
_LONG_BACKLOG = 4
_DEBIAN_CLUSTERS = Path("/etc/postgresql")


async def check(
    config: ServerConfig, bin_dir: Path, members: Sequence[str], on_step: Callable[[str], None]
) -> Report:
    """Check for an upgrade to `bin_dir`. `members` are the cluster's."""
    report = Report()
    try:
        await _Check(config, bin_dir, members, on_step, report).run()
    except (Refused, Unavailable, OSError) as error:
        report.blockers.append(str(error))
    return report


@dataclass(frozen=True, slots=True)
class _Check:
    config: ServerConfig
    bin_dir: Path
    members: Sequence[str]
    on_step: Callable[[str], None]
    report: Report

    async def run(self) -> None:
        config = self.config
        report = self.report
        self.on_step("checking the programs and the configuration")
        version = await asyncio.to_thread(
            installation.check_new_bin_dir, self.bin_dir, config.owner
        )
        report.version = str(version)
        is_major = report.is_major = version.major != config.major
        program = (config.data_dir / "postmaster.opts").read_text().partition(' "')[0]
        report.moves = Path(program).resolve() != (self.bin_dir / "postgres").resolve()
        if version.major < config.major:
            raise Refused(
                f"{self.bin_dir} contains PostgreSQL {version}, which cannot read data of version "
                f"{config.major}: use pg_dump to go back"
            )
        async with config.local_session() as conn:
            number = conn.info.server_version
            report.running = f"{number // 10000}.{number % 10000}"
            cluster = await facts.cluster(conn)
            slots = [s for s in await facts.slots(conn) if not member_copies.is_copy(s.name)]
            names = await facts.database_names(conn)
            (is_standby,) = await facts.rows(conn, "SELECT pg_is_in_recovery()")
            if is_major and not is_standby:
                await self._check_primary(conn, cluster, slots)
                self._check_lock_setting(version.major)
            if is_major:
                await self._check_origins(conn, cluster, version.major, notes=not is_standby)
        report.uses_tls = cluster.settings["ssl"] == "on"
        report.checksums = cluster.has_checksums
        databases = [await facts.database(config, name) for name in names]
        await self._check_configuration(version.major)
        if is_major:
            await asyncio.to_thread(self._check_disks, version.major, cluster, databases)
            await asyncio.to_thread(self._check_debian_cluster)
            if is_standby:
                await self._check_standby(slots)
            else:
                self._check_lock_table(cluster, databases)
            report.notes += (
                f"{', '.join(d.undumped[:10])} in database {d.name} would be lost, because "
                "pg_upgrade does not keep objects in the system's schemas: move them to another one"
                for d in databases
                if d.undumped
            )
        if not report.blockers:
            logical = dict(config.logical_slots)
            logical |= {
                s.name: LogicalSlotConfig(database=s.database, plugin=s.plugin)
                for s in slots
                if s.plugin
            }
            rehearse = is_major and not is_standby
            await self._try(version.major, cluster, databases, logical, rehearse=rehearse)

    async def _check_configuration(self, major: int) -> None:
        new = self.config.with_bin_dir(self.bin_dir)
        if unknown := await preflight.unknown_parameters(new):
            self.report.notes.append(
                f"PostgreSQL {major} does not know {', '.join(sorted(unknown))}: these parameters "
                "will have no effect; remove them afterwards"
            )
        if error := await dry_run.find_start_error(preflight.without_parameters(new, unknown)):
            self.report.blockers.append(
                f"PostgreSQL {major} would not start: {error}; correct the parameters, "
                f"{self.config.custom_conf_path or self.config.conf_dir / conf_format.BASE_CONF} "
                "or ALTER SYSTEM's settings"
            )

    def _check_disks(
        self, major: int, cluster: facts.Cluster, databases: Sequence[facts.Database]
    ) -> None:
        config = self.config
        blockers = self.report.blockers
        blockers += directories.obstacles(config, major)
        if missing := [n for n in _NEW_PROGRAMS if not os.access(self.bin_dir / n, os.X_OK)]:
            blockers.append(f"{self.bin_dir} lacks {', '.join(missing)}: install the client, too")
        data = tablespaces.real_data_dir(config)
        logs = (f for name in ("pg_xact", "pg_multixact") for f in (data / name).rglob("*"))
        size = sum(d.catalog_size for d in databases) + sum(f.stat().st_size for f in logs)
        wal = 2 * cluster.segment_size
        places = {data / "pg_wal": wal, data.parent: _COPIES * (size + wal) + _SPARE_BYTES}
        for place, needed in places.items():
            if (free := shutil.disk_usage(place).free) < needed:
                blockers.append(
                    f"{place} has {free >> 20} MB free, and the upgrade needs {needed >> 20} MB: "
                    "free some space"
                )

    def _check_lock_table(
        self, cluster: facts.Cluster, databases: Sequence[facts.Database]
    ) -> None:
        """The rehearsal's pg_dump would fail, and so would the clients' queries meanwhile."""
        largest = max(databases, key=lambda database: database.tables)
        if largest.tables > cluster.lock_table_size:
            factor = largest.tables // cluster.lock_table_size + 1
            needed = factor * int(cluster.settings["max_locks_per_transaction"])
            self.report.blockers.append(
                f"pg_dump has to lock the {largest.tables} tables of database {largest.name}, and "
                f"there is room for {cluster.lock_table_size} locks: raise "
                f"max_locks_per_transaction to {needed} with "
                "`pgregent edit-config`, and run `pgregent restart --pending`"
            )

    def _check_lock_setting(self, major: int) -> None:
        name = "max_locks_per_transaction"
        if self.config.major < Since.HALVED_LOCK_TABLE <= major and name in self.config.parameters:
            self.report.notes.append(
                f"PostgreSQL {major} has room for only half as many locks with the same {name}: "
                "double it first with `pgregent edit-config`"
            )

    async def _check_primary(
        self, conn: sql.Connection, cluster: facts.Cluster, slots: Sequence[facts.Slot]
    ) -> None:
        config = self.config
        blockers = self.report.blockers
        notes = self.report.notes
        if found := await facts.rows(conn, "SELECT gid FROM pg_prepared_xacts ORDER BY 1"):
            blockers.append(
                f"pg_upgrade cannot keep prepared transactions ({', '.join(found[:5])}): commit "
                "them, or roll them back"
            )
        query = (
            "SELECT datname FROM pg_database"
            " WHERE datname <> 'template0' AND (NOT datallowconn OR datconnlimit = -2)"
        )
        if found := await facts.rows(conn, query):
            blockers.append(
                f"databases {', '.join(sorted(found))} accept no connections: set "
                "ALLOW_CONNECTIONS, or drop them if nobody needs them"
            )
        for slot in slots:
            if slot.database and not slot.active:
                blockers.append(
                    f"logical slot {slot.name} cannot be kept, because its consumer is not "
                    "connected and would miss changes: start the consumer, or drop the slot"
                )
            elif slot.database:
                notes.append(
                    f"logical slot {slot.name} is kept; writes also wait until its consumer has "
                    "confirmed the last commit"
                )
        own = {ARCHIVE_SLOT, *map(config.slot_of, self.members)}
        others = [f"slot {s.name}" for s in slots if not s.database and s.name not in own]
        query = (
            "SELECT application_name FROM pg_stat_replication WHERE pid NOT IN"
            " (SELECT active_pid FROM pg_replication_slots WHERE active) ORDER BY 1"
        )
        streaming = await facts.rows(conn, query)
        others += [name for name in streaming if name.partition("@")[0] not in self.members]
        if others:
            notes.append(
                f"physical replication to {', '.join(others)} ends: a standby cluster or another "
                "standby must be cloned again, and pg_receivewal needs an empty directory"
            )
        await asyncio.to_thread(self._check_archive, cluster)

    async def _check_origins(
        self, conn: sql.Connection, cluster: facts.Cluster, major: int, *, notes: bool
    ) -> None:
        """Check what this cluster receives by logical replication."""
        config = self.config
        found = list[str]()
        subscriptions = await facts.rows(conn, "SELECT subname FROM pg_subscription ORDER BY 1")
        limit = {**config.unknown_parameters, **config.parameters}.get(ORIGINS, ORIGINS_DEFAULT)
        if major >= Since.ORIGINS_LIMIT and len(subscriptions) > int(limit):
            self.report.blockers.append(
                f"PostgreSQL {major} allows {limit} subscriptions: raise {ORIGINS} under "
                "postgresql.parameters in this member's file, and run `pgregent reload`"
            )
        if subscriptions and config.major < Since.UPGRADE_KEEPS_SLOTS:
            found.append(
                f"subscriptions {', '.join(subscriptions)} come back disabled, and without their "
                "positions: stop their publishers' writes first, and afterwards run ALTER "
                "SUBSCRIPTION … ENABLE and … REFRESH PUBLICATION WITH (copy_data = false)"
            )
        query = "SELECT roname FROM pg_replication_origin WHERE roname !~ '^pg_[0-9]' ORDER BY 1"
        if origins := await facts.rows(conn, query):
            found.append(f"replication origins {', '.join(origins)} and their positions are lost")
        if cluster.settings["track_commit_timestamp"] == "on":
            found.append("the commit timestamps of existing rows are lost")
        self.report.notes += found if notes else []

    def _check_debian_cluster(self) -> None:
        """Purging a Debian package runs pg_dropcluster for each configuration of its version."""
        config = self.config
        names = {str(config.data_dir.absolute()), str(config.data_dir.resolve())}
        for file in sorted(_DEBIAN_CLUSTERS.glob(f"{config.major}/*/postgresql.conf")):
            with contextlib.suppress(OSError):
                is_ours = file.resolve() == config.conf_file.resolve()
                if is_ours or any(name in file.read_text(errors="replace") for name in names):
                    self.report.notes.append(
                        f"`apt purge postgresql-{config.major}` WOULD DELETE the upgraded data, "
                        f"because {file} names it: move {file.parent} elsewhere before you do that"
                    )

    def _check_archive(self, cluster: facts.Cluster) -> None:
        notes = self.report.notes
        if cluster.settings["archive_mode"] == "off":
            notes.append("earlier backups restore only with the old version: take a new one")
            return
        notes.append(
            "take a new base backup at once: earlier ones restore only up to the upgrade, and a "
            "cluster that reads the archive must be cloned again"
        )
        command = cluster.settings["archive_command"]
        if "pgbackrest" in command and not pgbackrest.is_archive_push(command):
            notes.append("archiving will fail until you run `pgbackrest stanza-upgrade`")
        if (waiting := len(archive_status.ready_files(self.config))) > _LONG_BACKLOG:
            notes.append(f"{waiting} WAL files are not archived yet, and writes will wait for that")

    async def _check_standby(self, slots: Sequence[facts.Slot]) -> None:
        config = self.config
        notes = self.report.notes
        async with config.local_session() as conn:
            (delay,) = await facts.rows(conn, "SHOW recovery_min_apply_delay")
            (is_paused,) = await facts.rows(conn, "SELECT pg_is_wal_replay_paused()")
        if is_paused:
            notes.append(
                "replay is paused, so this standby would be cloned: run pg_wal_replay_resume()"
            )
        if config.nostream or delay != "0":
            notes.append(
                "this standby will probably be cloned, because it gets or replays WAL late: its "
                "disk needs room for a second copy"
            )
        tracked = await asyncio.to_thread(slot_files.read_tracked, config)
        own = {ARCHIVE_SLOT, *map(config.slot_of, self.members), *config.physical_slots}
        own |= tracked.names - tracked.foreign
        if lost := [slot.name for slot in slots if slot.name not in own]:
            notes.append(f"this standby's slots {', '.join(lost)} cannot be kept")

    async def _try(
        self,
        major: int,
        cluster: facts.Cluster,
        databases: Sequence[facts.Database],
        slots: Mapping[str, LogicalSlotConfig],
        *,
        rehearse: bool,
    ) -> None:
        """Start the new version on an empty cluster, and load what the databases need."""
        work_dir = self.config.state_dir.absolute() / WORK_DIR
        report = self.report
        old = Installed(bin_dir=self.config.bin_dir, data_dir=work_dir / "old")
        new = Installed(bin_dir=self.bin_dir, data_dir=work_dir / "new")
        self.on_step(f"loading the extensions into PostgreSQL {report.version}")
        data_dirs = (old.data_dir, new.data_dir)
        async with workspace(work_dir, self.config.owner, cluster, data_dirs) as programs:
            await programs.initdb(new, major)
            await programs.allow_plugins(new, self.config)
            await self._check_sessions(programs, new, databases, slots)
            command = cluster.settings["archive_command"] if major != self.config.major else ""
            if why := await _why_pgbackrest_fails(programs, command, new.data_dir):
                report.blockers.append(
                    f"pgBackRest could not archive for PostgreSQL {major} ({why}): install a newer "
                    "pgBackRest, also on the repository's host"
                )
            if rehearse and not report.blockers:
                await rehearsal.rehearse(
                    self.config,
                    programs,
                    old,
                    new,
                    databases=databases,
                    report=report,
                    on_step=self.on_step,
                )
        if rehearse and (count := sum(d.large_objects for d in databases)) > _MANY_LARGE_OBJECTS:
            report.notes.append(f"the estimate leaves out the time for {count} large objects")

    async def _check_sessions(
        self,
        programs: Programs,
        new: Installed,
        databases: Sequence[facts.Database],
        slots: Mapping[str, LogicalSlotConfig],
    ) -> None:
        """Log in with the libraries that this member's sessions load, and use what they need."""
        cluster = programs.cluster
        blockers = self.report.blockers
        async with programs.server(new, "-c fsync=off"):
            async with programs.session() as conn:
                await self._check_extensions(conn, databases)
                if cluster.settings["wal_level"] == "logical":
                    blockers += await logins.refused_slots(conn, cluster, self.config, slots)
            blockers += await logins.refused_libraries(programs)

    async def _check_extensions(
        self, conn: sql.Connection, databases: Sequence[facts.Database]
    ) -> None:
        report = self.report
        for library in sorted({library for d in databases for library in d.libraries}):
            if error := await facts.load_error(conn, library):
                report.blockers.append(f"{error}: install it for PostgreSQL {report.version}")
        query = "SELECT jsonb_object_agg(name, default_version) FROM pg_available_extensions"
        (available,) = await facts.rows(conn, query)
        for database in databases:
            for name, version in sorted(database.extensions.items()):
                if name not in available:
                    report.blockers.append(
                        f"database {database.name} uses the extension {name}: install it for "
                        f"PostgreSQL {report.version}, or drop it"
                    )
                elif version != available[name]:
                    report.notes.append(
                        f"in database {database.name}, run ALTER EXTENSION {name} UPDATE "
                        f"afterwards (from {version} to {available[name]})"
                    )


async def _why_pgbackrest_fails(programs: Programs, archive_command: str, data_dir: Path) -> str:
    """Return pgBackRest's error for the stopped cluster in `data_dir`; empty if it has none."""
    argv = pgbackrest.support_check_argv(
        archive_command, data_dir=data_dir, work_dir=programs.work_dir
    )
    if not argv:
        return ""
    ended = await programs.run(Path("env"), *argv)
    return ended.output_tail if ended.code else ""
