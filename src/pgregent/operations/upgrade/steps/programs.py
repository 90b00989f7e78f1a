"""Runs initdb, pg_upgrade and temporary servers, and stops what an interrupted run has left.

pg_upgrade starts servers that outlive it. So all programs inherit a lock on one file: once that is
free, none of their descendants is running.
"""

import asyncio
import contextlib
import fcntl
import logging
import os
import re
import shutil
import signal
import tempfile
import time
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities.atomic_files import Owner, file_errors, set_owner, write_file
from pgregent.common.utilities.background_workers import NO_WORKERS
from pgregent.common.utilities.file_locks import try_flock
from pgregent.common.utilities.parameter_names import CLUSTER_WIDE
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.core.errors import Refused
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.upgrade.steps.facts import PLUGINS, Cluster, Database
from pgregent.postgres.conf.setting_lines import format_include, format_settings
from pgregent.postgres.connections import sql
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import tools
from pgregent.postgres.programs.environment import server_environment
from pgregent.postgres.system.postmaster import kill_data_dir_processes, postmaster_of

LOCK = "lock"
SOCKETS = "sockets"
"""In a work directory: the lock file, and a link to the directory of the servers' sockets."""
PORT = 50432
ORIGINS = "max_active_replication_origins"
ORIGINS_DEFAULT = 10
"""Older versions limit replication origins by max_replication_slots."""
STOP_TIMEOUT_S = 30.0
_OUTPUT = "pg_upgrade_output.d"
_SOCKETS_PREFIX = "pgregent-upgrade-"
_LIBPQ = re.compile(
    r"PG(HOST|HOSTADDR|PORT|SERVICE|DATABASE|USER|TARGETSESSIONATTRS|CHANNELBINDING|REQUIREAUTH)"
)
_OVERRIDES = {
    # A subscription's or an extension's worker would write what the standbys never get.
    **NO_WORKERS,
    "synchronous_standby_names": "",
    "max_slot_wal_keep_size": "-1",
    "default_transaction_read_only": "off",
    "listen_addresses": "",
    "external_pid_file": "",
    "logging_collector": "off",
    "log_destination": "stderr",
    "lc_messages": "C",
    "ssl": "off",
    "shared_buffers": "128MB",
    "huge_pages": "off",
}
"""Settings of all temporary servers, whatever their configuration files say."""

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True, kw_only=True)
class Installed:
    """A data directory, and the programs of its version."""

    bin_dir: Path
    data_dir: Path


@dataclass(frozen=True, slots=True, kw_only=True)
class Programs:
    """Programs run in `work_dir` as `owner`. Their servers trust whoever can enter `sockets`."""

    work_dir: Path
    sockets: Path
    owner: Owner | None
    cluster: Cluster
    lock: int

    async def run(
        self,
        program: Path,
        *arguments: object,
        env: Mapping[str, str] | None = None,
        on_line: tools.OnLine | None = None,
    ) -> tools.Result:
        """Run a program with the server's environment, which archive_command may need."""
        own = {n: v for n, v in server_environment(self.owner).items() if not _LIBPQ.fullmatch(n)}
        own |= {"LC_MESSAGES": "C", "LANGUAGE": "", "PGOPTIONS": sql.libpq_options(), **(env or {})}
        return await tools.run(
            [str(program), *map(str, arguments)],
            owner=self.owner,
            timeout=tools.LONG_TIMEOUT_S,
            env=own,
            on_line=on_line,
            cwd=self.work_dir,
            pass_fds=(self.lock,),
        )

    async def check(self, program: Path, *arguments: object) -> None:
        """Like `run`, but raise Refused if the program fails."""
        ended = await self.run(program, *arguments)
        if ended.code:
            raise Refused(f"{program} failed: {ended.output_tail}")

    async def initdb(self, new: Installed, major: int, *options: str) -> None:
        """Create a cluster that matches `cluster`, without syncing it."""
        fixed = ("--locale=C", "--auth=trust", "--no-sync", "--no-instructions")
        matching = self.cluster.initdb_options(major)
        await self.check(new.bin_dir / "initdb", "-D", new.data_dir, *fixed, *matching, *options)
        carried = CLUSTER_WIDE | {"shared_preload_libraries"}
        # An extension may need its own parameters to be created.
        settings = {n: v for n, v in self.cluster.settings.items() if n in carried or "." in n}
        if major >= Since.ORIGINS_LIMIT:
            settings[ORIGINS] = str(max(ORIGINS_DEFAULT, int(settings["max_replication_slots"])))
        text = format_settings({**settings, **_without_triggers(major), "wal_log_hints": "on"})
        write_file(new.data_dir / conf_format.POSTGRESQL_CONF, text, self.owner, durably=False)

    async def allow_plugins(self, new: Installed, config: ServerConfig) -> None:
        """Allow in a new cluster what the member allows, if its version restricts plugins."""
        value = self.cluster.allowed_plugins(config)
        asked = ("-D", new.data_dir, "-C", PLUGINS)
        if value is not None and not (await self.run(new.bin_dir / "postgres", *asked)).code:
            path = new.data_dir / conf_format.POSTGRESQL_CONF
            text = path.read_text() + format_settings({PLUGINS: value})
            write_file(path, text, self.owner, durably=False)

    async def pg_upgrade(
        self,
        old: Installed,
        new: Installed,
        conf_file: Path,
        databases: Sequence[Database],
        on_step: Callable[[str], None],
    ) -> list[str]:
        """Run `pg_upgrade --link`, without syncing, and return its warnings. `conf_file` is the old
        server's."""
        # pg_upgrade passes options through two shells, so they can only name files in `sockets`.
        include = format_include(str(conf_file.absolute()))
        include += format_settings({"data_directory": str(old.data_dir)})
        major = int((old.data_dir / "PG_VERSION").read_text())
        include += format_settings(_without_triggers(major))
        write_file(self.sockets / "old.conf", include, self.owner, durably=False)
        lines: list[str] = []
        warned: list[str] = []

        def on_line(line: str) -> None:
            if line.endswith(" warning"):
                warned.append(line.removesuffix("warning").strip())
            if line.endswith(" ok"):
                lines.clear()
                on_step(line.removesuffix("ok").strip())
            elif line.strip("-"):
                lines.append(line)

        jobs = self.cluster.parallel_dumps(databases, len(os.sched_getaffinity(0)))
        ended = await self.run(
            new.bin_dir / "pg_upgrade",
            # Without --retain, it removes the lists of the objects that it warns of.
            "--link",
            "--retain",
            "--no-sync",
            f"--jobs={jobs}",
            f"--old-bindir={old.bin_dir}",
            f"--old-datadir={old.data_dir}",
            f"--new-bindir={new.bin_dir}",
            f"--new-datadir={new.data_dir}",
            f"--socketdir={self.sockets}",
            f"--old-port={PORT}",
            f"--new-port={PORT}",
            f"--old-options={self._options} -c config_file={self.sockets}/old.conf",
            f"--new-options={self._options}",
            f"--username={self.cluster.install_user}",
            env={"PGDATA": str(old.data_dir)},
            on_line=on_line,
        )
        if ended.code:
            details = await asyncio.to_thread(_details, new.data_dir)
            text = re.sub(r"\s+", " ", " ".join(lines[:20]))
            text = re.split(r" ?(A list of|Consult the last few|Failure, exiting|command: )", text)[
                0
            ]
            raise Refused(f"pg_upgrade failed: {text}{details}")
        details = await asyncio.to_thread(_details, new.data_dir) if warned else ""
        # Its dumps contain passwords, and must not get into the bundle.
        await asyncio.to_thread(shutil.rmtree, new.data_dir / _OUTPUT, ignore_errors=True)
        return [f"pg_upgrade warns: {'; '.join(warned)}{details}"] if warned else []

    @property
    def _options(self) -> str:
        files = {"hba_file": self.sockets / "hba", "ident_file": self.sockets / "ident"}
        return " ".join(f"-c {name}={value}" for name, value in (_OVERRIDES | files).items())

    @contextlib.asynccontextmanager
    async def server(self, which: Installed, *options: str) -> AsyncGenerator[None]:
        """Run a temporary server. If the block fails, `stop_leftovers` has to stop it."""
        pg_ctl = which.bin_dir / "pg_ctl"
        log_file = self.work_dir / "server.log"
        given = " ".join((self._options, f"-k {self.sockets} -p {PORT}", *options))
        log_file.unlink(missing_ok=True)
        started = await self.run(pg_ctl, "start", "-D", which.data_dir, "-l", log_file, "-o", given)
        if started.code:
            cause = "; ".join(_errors(log_file)) or started.output_tail
            raise Refused(f"could not start PostgreSQL from {which.bin_dir}: {cause}")
        yield
        await self.check(pg_ctl, "stop", "-D", which.data_dir, "--mode=fast")

    def server_errors(self) -> list[str]:
        """Return the errors that the last temporary server has logged, each once."""
        return list(dict.fromkeys(_errors(self.work_dir / "server.log")))

    def session(
        self, database: str = "", settings: Mapping[str, str] | None = None, role: str = ""
    ) -> AbstractAsyncContextManager[sql.Connection]:
        """Connect to the temporary server."""
        server = sql.Server(str(self.sockets), PORT)
        login = sql.Credentials(user=role or self.cluster.install_user, password="")
        return sql.session(server, login, timeout=30.0, dbname=database, settings=settings)


def _without_triggers(major: int) -> dict[str, str]:
    """Return the settings that disable login triggers, which could write or need missing rows."""
    return {"event_triggers": "off"} if major >= Since.LOGIN_TRIGGERS else {}


def _errors(log_file: Path) -> list[str]:
    """Return the error messages in a log, but not the statements, which may contain passwords."""
    try:
        return re.findall(r"(?:ERROR|FATAL):  (.*)", log_file.read_text(errors="replace"))
    except OSError:
        return []


def _details(new_data_dir: Path) -> str:
    """Return the first entries of pg_upgrade's reports, or else the errors in its logs."""
    output = new_data_dir / _OUTPUT
    reports = (f.read_text(errors="replace").splitlines() for f in sorted(output.glob("*/*.txt")))
    found = [line.strip() for lines in reports for line in lines]
    found = found or [error for f in sorted(output.glob("*/log/*.log")) for error in _errors(f)]
    return f" ({'; '.join(list(dict.fromkeys(found))[:10])})" if found else ""


@contextlib.asynccontextmanager
async def workspace(
    work_dir: Path, owner: Owner | None, cluster: Cluster, data_dirs: Sequence[Path]
) -> AsyncGenerator[Programs]:
    """Prepare `work_dir` for programs that may start servers in `data_dirs`. At the end, stop these
    servers, and remove the directory."""
    await clean_up(work_dir, data_dirs)
    with file_errors("could not create", name_file=True):
        work_dir.mkdir(mode=0o700)
        lock = os.open(work_dir / LOCK, os.O_RDONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with file_errors("could not create", name_file=True):
            # The path of a socket is limited to 107 bytes.
            sockets = Path(tempfile.mkdtemp(prefix=_SOCKETS_PREFIX, dir="/tmp"))
            (work_dir / SOCKETS).symlink_to(sockets)
            write_file(sockets / "hba", "local all all trust\n", owner, durably=False)
            write_file(sockets / "ident", "", owner, durably=False)
            set_owner(sockets, owner)
            set_owner(work_dir, owner)
        yield Programs(work_dir=work_dir, sockets=sockets, owner=owner, cluster=cluster, lock=lock)
    finally:
        os.close(lock)
        await clean_up(work_dir, data_dirs)


async def clean_up(work_dir: Path, data_dirs: Sequence[Path]) -> None:
    """Stop the temporary servers of an earlier `workspace`, wait for its other programs, and remove
    its files. Raises Refused, Unavailable."""
    until = time.monotonic() + STOP_TIMEOUT_S
    while _is_locked(work_dir / LOCK):
        servers = {d: pid for d in data_dirs if (pid := _temporary_postmaster(d)) is not None}
        if time.monotonic() > until:
            # What else holds the lock now is a daemon that archive_command has started.
            for data_dir in servers:
                log.warning("killing the temporary server in %s, which does not stop", data_dir)
                await kill_data_dir_processes(data_dir)
            break
        for pid in servers.values():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGINT)  # A fast shutdown keeps the unlogged tables.
        await asyncio.sleep(0.05)
    sockets = Path(os.path.realpath(work_dir / SOCKETS))
    if sockets.name.startswith(_SOCKETS_PREFIX):
        shutil.rmtree(sockets, ignore_errors=True)
    await asyncio.to_thread(shutil.rmtree, work_dir, ignore_errors=True)


def _temporary_postmaster(data_dir: Path) -> int | None:
    """Return the pid of the postmaster in `data_dir`, unless that is the member's own server."""
    with contextlib.suppress(OSError):
        if (pid := postmaster_of(data_dir)) is not None:
            arguments = Path(f"/proc/{pid}/cmdline").read_bytes()
            return pid if f"hba_file=/tmp/{_SOCKETS_PREFIX}".encode() in arguments else None
    return None


def _is_locked(path: Path) -> bool:
    with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
        return not try_flock(file)
    return False
