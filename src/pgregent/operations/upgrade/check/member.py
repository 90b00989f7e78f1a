"""Checks whether this member could run another version of PostgreSQL. Only a temporary directory
is written; on the primary, a copy of the schema is upgraded in it."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.core.errors import Refused, Unavailable
from pgregent.member.health.obstacles import note
from pgregent.member.server.saved import slot_files
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.settings import LogicalSlotConfig
from pgregent.member.server.slots import member_copies
from pgregent.operations.upgrade.check import (
    host,
    logins,
    new_server,
    obstacles,
    rehearsal,
    sort_orders,
)
from pgregent.operations.upgrade.check.report import Report
from pgregent.operations.upgrade.steps import buffercache, facts
from pgregent.operations.upgrade.steps.programs import Installed, Programs, workspace
from pgregent.postgres.collations import computed, trial
from pgregent.postgres.connections import sql
from pgregent.postgres.datadir import archive_status
from pgregent.postgres.needs.model import Needs
from pgregent.postgres.needs.read import read_needs
from pgregent.postgres.programs import installation
from pgregent.postgres.queries.databases import IS_OPEN

WORK_DIR = "upgrade-check"
"""In the state directory."""
_ACTIVITY = t"""
SELECT pg_is_in_recovery() AS is_standby,
       ARRAY(SELECT gid FROM pg_prepared_xacts ORDER BY 1) AS prepared,
       ARRAY(SELECT datname::text FROM pg_database WHERE datname <> 'template0'
             AND NOT {IS_OPEN:q} ORDER BY 1) AS closed_databases,
       ARRAY(SELECT application_name FROM pg_stat_replication WHERE pid NOT IN
             (SELECT active_pid FROM pg_replication_slots WHERE active) ORDER BY 1) AS streaming,
       ARRAY(SELECT subname::text FROM pg_subscription ORDER BY 1) AS subscriptions,
       ARRAY(SELECT roname FROM pg_replication_origin WHERE roname !~ '^pg_[0-9]' ORDER BY 1)
           AS origins,
       current_setting('recovery_min_apply_delay') <> '0' AS is_delayed,
       CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() ELSE false END AS is_paused
"""


async def check(
    config: ServerConfig, bin_dir: Path, members: Sequence[str], on_step: Callable[[str], None]
) -> Report:
    """Check for an upgrade to `bin_dir`. `members` are the cluster's."""
    report = Report()
    try:
        await _Check(config, bin_dir, members, on_step, report).run()
    except (Refused, Unavailable, OSError) as error:
        report.blockers.append(str(error))
    if report.sort_orders and report.sort_orders.question:
        report.blockers.append(report.sort_orders.question)
    return report


@dataclass(frozen=True, slots=True, kw_only=True)
class _Server:
    """What the running server has told."""

    cluster: facts.Cluster
    activity: obstacles.Activity
    slots: Sequence[facts.Slot]
    databases: Sequence[facts.Database]
    needs: Needs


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
        report.is_major = version.major != config.major
        program = (config.data_dir / "postmaster.opts").read_text().partition(' "')[0]
        report.moves = Path(program).resolve() != (self.bin_dir / "postgres").resolve()
        if version.major < config.major:
            raise Refused(
                f"{self.bin_dir} contains PostgreSQL {version}, which cannot read data of version "
                f"{config.major}: use pg_dump to go back"
            )
        server = await self._read_server(version)
        report.add(await new_server.try_configuration(config, self.bin_dir, version.major))
        if report.is_major:
            await asyncio.to_thread(self._find_obstacles, server, version.major)
        if not report.blockers:
            await self._try(server, version.major)

    async def _read_server(self, new: installation.Version) -> _Server:
        config = self.config
        async with config.local_session() as conn:
            self.report.running = str(computed.version_of(conn.info.server_version))
            cluster = await facts.cluster(conn)
            slots = [s for s in await facts.slots(conn) if not member_copies.is_copy(s.name)]
            (activity,) = await sql.fetch(conn, _ACTIVITY, timeout=facts.TIMEOUT_S)
        self.report.uses_tls = cluster.settings["ssl"] == "on"
        self.report.checksums = cluster.has_checksums
        databases = await facts.read_databases(config.local_session)
        # In a minor update, a standby's version says nothing about the one that wrote the data.
        compared = new if self.report.is_major or not activity["is_standby"] else None
        needs = await read_needs(config.local_session, compared)
        needs.require_all_databases()
        return _Server(
            cluster=cluster,
            activity=obstacles.Activity(**activity),
            slots=slots,
            databases=databases,
            needs=needs,
        )

    def _find_obstacles(self, server: _Server, major: int) -> None:
        """Check what only a major upgrade needs. Blocks."""
        config = self.config
        cluster = server.cluster
        activity = server.activity
        add = self.report.add
        if activity.is_standby:
            tracked = slot_files.read_tracked(config)
            copied = tracked.names - tracked.foreign
            add(obstacles.of_standby(config, self.members, activity, server.slots, copied))
        else:
            add(obstacles.of_primary(activity))
            add(obstacles.of_consumers(config, self.members, server.slots, activity.streaming))
            add(obstacles.of_archive(cluster, len(archive_status.ready_files(config))))
            add(obstacles.of_lock_setting(config.parameters, config.major, major))
            add(obstacles.of_lock_table(cluster, server.databases))
            add(obstacles.of_large_objects(server.databases))
        add(obstacles.of_subscriptions(config, cluster, activity, config.major, major))
        add(obstacles.of_undumped(server.databases))
        add(host.remarks(config, self.bin_dir, major, cluster, server.databases))

    async def _try(self, server: _Server, major: int) -> None:
        """Start the new version on an empty cluster, and rehearse a primary's major upgrade."""
        config = self.config
        report = self.report
        work_dir = config.state_dir.absolute() / WORK_DIR
        old = Installed(bin_dir=config.bin_dir, data_dir=work_dir / "old")
        new = Installed(bin_dir=self.bin_dir, data_dir=work_dir / "new")
        self.on_step(f"loading the extensions into PostgreSQL {report.version}")
        data_dirs = (old.data_dir, new.data_dir)
        async with workspace(work_dir, config.owner, server.cluster, data_dirs) as programs:
            await programs.initdb(new, major)
            await programs.allow_plugins(new, config)
            async with programs.server(new, "-c fsync=off"):
                if drops_buffercache := await self._must_drop_buffercache(programs, server):
                    server = replace(server, needs=buffercache.leave_out(server.needs))
                await self._try_sessions(programs, server)
            if not report.is_major:
                return
            report.add(await new_server.try_pgbackrest(programs, new.data_dir, major))
            if not server.activity.is_standby and not report.blockers:
                await rehearsal.rehearse(
                    config,
                    programs,
                    old,
                    new,
                    databases=server.databases,
                    drops_buffercache=drops_buffercache,
                    report=report,
                    on_step=self.on_step,
                )

    async def _must_drop_buffercache(self, programs: Programs, server: _Server) -> bool:
        if not (self.report.is_major and buffercache.is_own(server.databases)):
            return False
        async with programs.session() as conn:
            if await buffercache.is_installed(conn):
                return False
        text = (
            f"PostgreSQL {self.report.version} lacks pg_buffercache, so the upgrade drops that "
            f"extension in database {buffercache.DATABASE}"
        )
        self.report.add([note(text)])
        return True

    async def _try_sessions(self, programs: Programs, server: _Server) -> None:
        """Log in with the libraries that this member's sessions load, and use what they need."""
        report = self.report
        collations = server.needs.collations
        report.add(await new_server.try_needs(programs, server.needs, report.version))
        async with programs.session() as conn:
            tried = await trial.try_definitions(conn, (one.definition for one in collations))
            if server.cluster.settings["wal_level"] == "logical":
                slots = dict(self.config.slots.logical_slots) | {
                    s.name: LogicalSlotConfig(database=s.database, plugin=s.plugin)
                    for s in server.slots
                    if s.plugin
                }
                report.blockers += await logins.refused_slots(
                    conn, server.cluster, self.config, slots
                )
        report.blockers += await logins.refused_libraries(programs)
        report.add(sort_orders.remarks(collations, tried))
        report.sort_orders = sort_orders.judge(
            collations,
            tried,
            is_major=report.is_major,
            is_standby=server.activity.is_standby,
            affected=server.needs.affected,
            running=server.needs.version,
        )
