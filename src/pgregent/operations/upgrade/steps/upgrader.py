"""One member's steps of a major upgrade. core/upgrade decides when each is taken."""

import asyncio
import contextlib
import logging
import shutil
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner, wait_at_most
from pgregent.common.utilities.atomic_files import (
    file_errors,
    file_mode,
    has_group_access,
    write_file,
)
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.common.utilities.timeline_history import history_name
from pgregent.common.utilities.wal_names import format_lsn, segment_name, segment_number
from pgregent.core.errors import Refused
from pgregent.core.events import Upgraded
from pgregent.core.types.register import Upgrade
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.saved import slot_files
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage.tablespaces import real_data_dir
from pgregent.operations.upgrade.steps import (
    buffercache,
    bundle,
    conclusion,
    consumers,
    directories,
    facts,
    last_checkpoint,
    programs,
    role_settings,
    sort_orders,
)
from pgregent.operations.upgrade.steps.programs import Installed
from pgregent.postgres.datadir import archive_status, slot_state
from pgregent.postgres.formats import layout
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.programs import installation
from pgregent.postgres.programs.progress import CHECKPOINTER, POLL_EVERY, Progress
from pgregent.postgres.system.own_thread import in_own_loop
from pgregent.postgres.wal.control_file import ControlData, controldata

WORK_DIR = "upgrade-work"
BUNDLE = "upgrade.bundle"
"""In the state directory."""
CHUNK_BYTES = 4 << 20
BUNDLE_WAIT_S = 1.0
"""Seconds for which a standby's request waits for the bundle."""

FetchBundle = Callable[[str, int, int], Awaitable[bytes | None]]
"""Fetches a chunk from an agent, given its URL, the upgrade's id and an offset. Returns None if
there is no bundle yet, and no bytes at its end."""

log = logging.getLogger("pgregent")


class Upgrader:
    """Implements ports.postgres.Upgrades, which documents the methods."""

    def __init__(self, server: LocalServer, fetch: FetchBundle) -> None:
        self._server = server
        self._observer, self._live, self._supervisor = server.parts
        self._fetch_chunk = fetch
        self.step = ""
        """What the running step has last done, for people."""
        self._lock = asyncio.Lock()
        """A step begins only after the one that it replaces has stopped its programs."""
        self._files = FileRunner("upgrade")
        self._cluster: facts.Cluster | None = None
        self._databases: Sequence[facts.Database] = ()
        self._outdated = sort_orders.Outdated()
        self._drained = consumers.Drained()
        self._conclusion = conclusion.Conclusion(0)
        self._bundle_of = 0
        self._bundle_written = asyncio.Event()

    def _report(self, step: str) -> None:
        self.step = step
        log.info("upgrade: %s", step)

    def _workspace(self) -> contextlib.AbstractAsyncContextManager[programs.Programs]:
        config = self._server.config
        assert self._cluster is not None
        return programs.workspace(
            _work_dir(config), config.owner, self._cluster, _data_dirs(config)
        )

    async def prepare(self, upgrade: Upgrade) -> None:
        async with self._lock:
            config = self._server.config
            self.step = ""
            await asyncio.to_thread(_check_version, config, upgrade)
            async with config.local_session() as conn:
                self._cluster = await facts.cluster(conn)
            self._databases = await facts.read_databases(config.local_session)
            plan = await self._files(directories.begin, config, upgrade.id, upgrade.major)
            create = partial(self._create_new_cluster, config, upgrade, plan.wal_dir)
            await in_own_loop(config.data_dir, create)

    async def _create_new_cluster(
        self, config: ServerConfig, upgrade: Upgrade, wal_dir: str
    ) -> None:
        new = Installed(bin_dir=Path(upgrade.bin_dir), data_dir=directories.new_dir(config))
        options = [f"--waldir={wal_dir}"] if wal_dir else []
        options += ["--allow-group-access"] if has_group_access(config.data_dir) else []
        async with self._workspace() as run:
            await run.initdb(new, upgrade.major, *options)
            await run.allow_plugins(new, config)
            self._outdated = await sort_orders.find(config, self._databases, run, new)
            if buffercache.is_own(self._databases):
                await _drop_buffercache_if_missing(config, run, new)
            # pg_upgrade asks pg_resetwal for timeline 1, but that never lowers a timeline.
            first = segment_name(upgrade.term, 1, run.cluster.segment_size)
            await run.check(new.bin_dir / "pg_resetwal", "-l", first, new.data_dir)

    async def drain(self) -> None:
        async with self._lock, self._server.config.local_session() as conn:
            self._drained = consumers.Drained()
            if await consumers.logical_slots(conn):
                await self._live.lock_out_writers()
                self._drained = await consumers.drain(conn)

    async def run(self, upgrade: Upgrade) -> Upgraded:
        async with self._lock:
            config = self._server.config
            before = await self._files(self._check_stopped_cluster, config, upgrade)
            await in_own_loop(config.data_dir, partial(self._pg_upgrade, config, upgrade, before))
            after = await self._files(_finish_new_cluster, config, upgrade, before)
            path = config.state_dir / BUNDLE
            await self._files(path.unlink, missing_ok=True)
            await self._files(bundle.write, config, upgrade.major, after.checksum_version, path)
            self._bundle_of = upgrade.id
            self._bundle_written.set()
            await self._files(directories.complete, config)
            self.step = ""
            return Upgraded(str(after.system_identifier), after.checkpoint_lsn)

    async def _pg_upgrade(self, instance: Instance, upgrade: Upgrade, before: ControlData) -> None:
        old = Installed(bin_dir=instance.bin_dir, data_dir=real_data_dir(instance).absolute())
        new = Installed(bin_dir=Path(upgrade.bin_dir), data_dir=directories.new_dir(instance))
        async with self._workspace() as run:
            conf_file = instance.conf_file
            databases = self._databases
            for warning in await run.pg_upgrade(old, new, conf_file, databases, self._report):
                log.warning("upgrade: %s", warning)
            await self._files(_check_old_cluster, instance, before, run.work_dir)
            if self._drained.slots and instance.major < Since.UPGRADE_KEEPS_SLOTS:
                await consumers.create_again(run, new, self._drained)
            await sort_orders.record(run, new, self._outdated)
            await role_settings.restore(run, new)

    def _check_stopped_cluster(self, instance: Instance, upgrade: Upgrade) -> ControlData:
        control = instance.control_data()
        drained = self._drained
        if (control.state, control.checkpoint_lsn) != ("shut down", upgrade.checkpoint_lsn):
            raise Refused("PostgreSQL has been started since the agent shut it down")
        slots = slot_state.logical_slot_names(instance.data_dir)
        if slots != frozenset(s.name for s in drained.slots) or (
            slots and control.next_xid != drained.next_xid
        ):
            raise Refused(
                "a transaction or a new logical slot came just before the shutdown, so a consumer "
                "could miss changes; try again"
            )
        plan = directories.read_plan(instance)
        links = directories.tablespace_links(instance.data_dir)
        if plan is None or plan.tablespaces != [str(link.resolve()) for link in links]:
            raise Refused("a tablespace was created or dropped during the upgrade; try again")
        return control

    async def read_bundle(self, upgrade_id: int, offset: int) -> bytes | None:
        """Return a chunk of this primary's bundle; None if there is none yet. Raises Refused."""
        await wait_at_most(self._bundle_written, BUNDLE_WAIT_S)
        if self._bundle_of != upgrade_id:
            return None
        return await asyncio.to_thread(_read_chunk, self._server.config.state_dir / BUNDLE, offset)

    async def copy(self, upgrade: Upgrade, source: Upstream) -> None:
        async with self._lock, self._counting_restartpoints():
            config = self._server.config
            self.step = ""
            plan = await self._files(directories.read_plan, config)
            if plan is not None and plan.complete and plan.id == upgrade.id:
                return  # An earlier agent has built it.
            await asyncio.to_thread(_check_version, config, upgrade)
            plan = await self._files(directories.begin, config, upgrade.id, upgrade.major)
            with contextlib.suppress(Refused):  # There is time until the bundle is complete.
                await last_checkpoint.flush(config, upgrade, self._observer)
            path = config.state_dir / BUNDLE
            await self._download(upgrade, source, path)
            control = await last_checkpoint.flush(config, upgrade, self._observer)
            tracked = await self._files(slot_files.read_tracked, config)
            slots = () if config.nostream else tracked.names - tracked.foreign
            checksums = control.checksum_version
            await self._files(
                bundle.unpack, config, path, checksums, plan.wal_dir, slots, on_entry=self._advance
            )
            await self._files(path.unlink)
            await self._files(directories.complete, config)

    async def _download(self, upgrade: Upgrade, source: Upstream, path: Path) -> None:
        await self._files(write_file, path, b"", durably=False)
        offset = 0
        while (chunk := await self._fetch_chunk(source.api_url, upgrade.id, offset)) != b"":
            if chunk is not None:
                await self._files(_append, path, chunk)
                offset += len(chunk)
                self._advance()

    def _advance(self) -> None:
        self._server.upgrade_progress += 1

    @contextlib.asynccontextmanager
    async def _counting_restartpoints(self) -> AsyncGenerator[None]:
        """Count the checkpointer's work in the block as progress."""

        async def count() -> None:
            checkpointer = Progress(self._observer.postmaster, titles=CHECKPOINTER)
            while True:
                await asyncio.sleep(POLL_EVERY)
                if await checkpointer.idle_for() < POLL_EVERY / 2:
                    self._advance()

        task = asyncio.create_task(count())
        try:
            yield
        finally:
            task.cancel()

    async def install(self, upgrade: Upgrade, keep: bool, *, is_optional: bool) -> bool:
        async with self._lock:
            config = self._server.config
            await _stop_programs(config)
            await self._supervisor.stop_unguarded()
            bin_dir = await asyncio.to_thread(_new_bin_dir, config, upgrade, is_optional)
            if keep:
                await self._files(directories.install, config, upgrade.id)
            await self._remove_leftovers(config)
            if bin_dir != config.bin_dir:
                await self._server.use_bin_dir(bin_dir)
            self._observer.primary_flush_lsn = self._observer.upstream_lsn = 0
            return await self._files(directories.system_id, config) != upgrade.old_system_id

    async def revert(self) -> None:
        async with self._lock:
            config = self._server.config
            await _stop_programs(config)
            await self._remove_leftovers(config)

    async def _remove_leftovers(self, dirs: Directories) -> None:
        self._bundle_of = 0
        self.step = ""
        self._bundle_written.clear()
        await self._files((dirs.state_dir / BUNDLE).unlink, missing_ok=True)
        await self._files(directories.revert, dirs)

    async def conclude(self, upgrade: Upgrade) -> None:
        async with self._lock:
            try:
                analyze = not upgrade.is_rollback  # The kept member has its statistics.
                if self._conclusion.upgrade_id != upgrade.id:
                    self._conclusion = conclusion.Conclusion(upgrade.id)
                config = self._server.config
                work = partial(self._conclusion.run, config, self._report, analyze=analyze)
                await in_own_loop(config.data_dir, work)
            finally:
                self.step = ""

    async def remove_old(self, upgrade: Upgrade) -> None:
        async with self._lock:
            await self._files(directories.remove_old, self._server.config, upgrade.major)


def _work_dir(dirs: Directories) -> Path:
    return dirs.state_dir.absolute() / WORK_DIR


def _data_dirs(dirs: Directories) -> tuple[Path, Path]:
    return dirs.data_dir, directories.new_dir(dirs)


async def _stop_programs(dirs: Directories) -> None:
    await in_own_loop(dirs.data_dir, lambda: programs.clean_up(_work_dir(dirs), _data_dirs(dirs)))


async def _drop_buffercache_if_missing(
    instance: Instance, run: programs.Programs, new: Installed
) -> None:
    async with run.server(new, *sort_orders.BINARY_UPGRADE), run.session() as conn:
        if await buffercache.is_installed(conn):
            return
    log.info("upgrade: dropping pg_buffercache, which %s lacks", new.bin_dir)
    async with instance.local_session(buffercache.DATABASE) as conn:
        await buffercache.drop(conn)


def _check_version(dirs: Directories, upgrade: Upgrade) -> None:
    version = installation.check_new_bin_dir(Path(upgrade.bin_dir), dirs.owner)
    if version.major != upgrade.major:
        raise Refused(f"{upgrade.bin_dir} contains PostgreSQL {version}, expected {upgrade.major}")


def _new_bin_dir(config: ServerConfig, upgrade: Upgrade, is_optional: bool) -> Path:
    """Return the directory of the upgrade's programs on this host. A member that joins later may
    have the new version elsewhere, and so may any member the old one for a rollback. If the version
    `is_optional` and missing, the clone chooses the programs."""
    for own in filter(None, (config.bin_dir, config.configured_bin_dir)):
        with contextlib.suppress(Refused):
            if installation.postgres_version(own).major == upgrade.major:
                return installation.find_bin_dir(own)
    try:
        _check_version(config, upgrade)
    except Refused:
        if not is_optional:
            raise
        return config.bin_dir
    return Path(upgrade.bin_dir)


def _check_old_cluster(instance: Instance, before: ControlData, work_dir: Path) -> None:
    """Check that the old server, which pg_upgrade has run, has archived the last commits. It must
    not have committed anything either, since the standbys were not connected."""
    with file_errors("could not read", name_file=True):
        (work_dir / "global").mkdir()
        shutil.copyfile(instance.data_dir / "global/pg_control.old", work_dir / "global/pg_control")
        ready = filter(archive_status.is_segment, archive_status.ready_files(instance))
    if instance.control_data(work_dir).next_xid != before.next_xid:
        raise Refused("the old server ran a transaction during pg_upgrade; try again")
    size = before.wal_segment_size
    if missing := [n for n in ready if segment_number(n, size) * size + size <= before.redo_lsn]:
        raise Refused(
            f"WAL segment {missing[0]} could not be archived, so backups would lack the last "
            "commits: see the PostgreSQL log"
        )


def _finish_new_cluster(dirs: Directories, upgrade: Upgrade, old: ControlData) -> ControlData:
    new = directories.new_dir(dirs)
    control = controldata(Path(upgrade.bin_dir), new)
    found = (control.state, control.timeline, control.checkpoint_lsn > old.checkpoint_lsn)
    if found != ("shut down", upgrade.term, True):
        raise Refused(f"pg_upgrade has left the new cluster {found[0]} on timeline {found[1]}")
    # Standbys need a history file. Its parent is a timeline that has no file, so that a recovery of
    # an old backup stops looking there.
    entry = f"{upgrade.term - 1}\t{format_lsn(old.wal_segment_size)}\tpg_upgrade\n"
    path = new / "pg_wal" / history_name(upgrade.term)
    write_file(path, entry, dirs.owner, durably=False, mode=file_mode(new))
    with file_errors("could not remove", name_file=True):
        (new / "postmaster.opts").unlink(missing_ok=True)  # It has this host's paths.
        for file in list(new.iterdir()):
            if layout.kind_of(file.name) is layout.Kind.CONFIGURATION:
                file.unlink()  # Each member moves its own here.
    return control


def _read_chunk(path: Path, offset: int) -> bytes:
    with file_errors(f"could not read {path}"), open(path, "rb") as file:
        file.seek(max(0, offset))
        return file.read(CHUNK_BYTES)


def _append(path: Path, chunk: bytes) -> None:
    with file_errors(f"could not write {path}"), open(path, "ab") as file:
        file.write(chunk)
