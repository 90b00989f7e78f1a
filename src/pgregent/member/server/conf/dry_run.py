"""Tests a member's configuration by starting a postmaster in a temporary data directory.

`postgres -C` is not enough: it exits before PostgreSQL cross-checks parameters, loads libraries and
certificates, and reads pg_hba.conf. A postmaster does all that before it launches the startup
process. Here that process exits by itself, because there is a recovery.signal but no
restore_command. No client can connect meanwhile.

The member's own server may be running, so the trial gets copies of its files (`trial_files.py`),
and settings that lead to these copies (`trial_paths.py`).
"""

import asyncio
import contextlib
import errno
import os
import re
import shutil
import tempfile
import time
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities import control_groups
from pgregent.common.utilities.atomic_files import Owner, set_owner, write_file
from pgregent.common.utilities.booleans import is_off, is_on
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.common.utilities.threads import start_thread
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.conf import conf_files, first_hba, hosts_file, trial_files, trial_paths
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf import agent_files, wal_sizes
from pgregent.postgres.conf.auto_conf import strip_auto_conf
from pgregent.postgres.formats import conf_format, layout
from pgregent.postgres.instance import Instance
from pgregent.postgres.programs import installation, tools

TIMEOUT_S = 10.0
TRIAL_TTL_S = 600.0
"""The age at which a trial's directory counts as left behind by a killed process."""

_OPTIONS = (
    "--listen_addresses=",
    "--unix_socket_directories=.",
    "--restore_command=",
    # The trial must not touch what the member's own server uses.
    "--external_pid_file=",
    "--dynamic_shared_memory_type=mmap",
    "--logging_collector=off",
    "--lc_messages=C",
    "--log_destination=stderr",
    "--log_min_messages=warning",
    "--log_line_prefix=",
)
_SMALL_MEMORY = ("--shared_buffers=1MB", "--huge_pages=off", "--min_dynamic_shared_memory=0")
_STARTUP_MESSAGE = "startup process (PID"
_NOISE = re.compile(
    r"skipping missing|database system is shut down|starting PostgreSQL|listening on"
    r"|contains errors|external PID file"
)
_FILE_LINE = re.compile(
    r'line (\d+) of configuration file "[^"]*/(pg_hba|pg_ident|pg_hosts)\.conf"'
)
_NAMED_IN_HBA = r'(could not open (?:secondary authentication file "[^"]*" as|file|directory) ")'


async def find_start_error(config: ServerConfig, *, server_stopped: bool = False) -> str:
    """Return why PostgreSQL would not start with this configuration, whatever its data. Empty if it
    would start, or if no trial is possible here.

    `server_stopped`: the member's server is down, so the trial may allocate the full shared memory.
    Otherwise it uses little, and the configured size is only compared with the machine's memory.
    """
    try:
        return await run_trial(config, server_stopped=server_stopped)
    except OSError, Refused, Unavailable:
        return ""


async def effective_values(config: ServerConfig, names: Iterable[str]) -> Mapping[str, str]:
    """Return the values that PostgreSQL would start with, as in pg_settings, except those that it
    computes at startup. Raises Refused, Unavailable."""
    found: dict[str, str] = {}
    async with _temporary_data_dir(config) as folder:
        trial = await asyncio.to_thread(_configure, folder, config)
        for name in names:
            # A line of the log would be taken for a value that is empty.
            quiet = () if name == "log_min_messages" else ("--log_min_messages=fatal",)
            if (value := await _setting(trial, name, *quiet)) is not None:
                found[name] = value
    return found


async def run_trial(
    config: ServerConfig, *, server_stopped: bool = False, also_preload: Sequence[str] = ()
) -> str:
    """Like `find_start_error`, but raise OSError, Refused or Unavailable if it cannot tell.
    `also_preload`: libraries to load after the configured ones."""
    async with _temporary_data_dir(config) as folder:
        major = await asyncio.to_thread(installation.installed_major, config.bin_dir, config.owner)
        size = await asyncio.to_thread(config.segment_size)
        # Each trial writes a segment, so keep it small: the real size can be 1 GB.
        await _write_control_file(folder, config, major, min(size, wal_sizes.INITDB_DEFAULT))
        incomplete = await _with_time_limit(partial(trial_files.copy_files, config, folder))
        trial = await asyncio.to_thread(_configure, folder, config)
        await _with_time_limit(partial(trial_paths.redirect_settings, config, folder))
        options = await _preload_options(trial, also_preload)
        error = await _start(trial, major, server_stopped, options)
    error = _name_real_files(error, config, folder)
    _check_not_for_lack_of(incomplete, error)
    if error or size <= wal_sizes.INITDB_DEFAULT:
        return error
    return wal_sizes.size_problem(await effective_values(config, wal_sizes.BUILT_IN_MB), size)


async def _with_time_limit[T](work: Callable[[], T]) -> T:
    """Run `work`, which follows paths to other disks. Raises Unavailable if one of them hangs."""
    try:
        async with asyncio.timeout(time_limit(TIMEOUT_S)):
            return await start_thread(work, "trial")
    except TimeoutError:
        raise Unavailable("disk", "a file that a trial start may need cannot be reached") from None


@contextlib.asynccontextmanager
async def _temporary_data_dir(instance: Instance) -> AsyncGenerator[Path]:
    """Create a temporary data directory, still without a control file."""
    # A sibling of the data directory, so that relative paths lead to the same files.
    data = instance.data_dir
    prefix = f".{data.name}.trial-"
    await asyncio.to_thread(_remove_stale, data.parent, prefix)
    folder = Path(await asyncio.to_thread(tempfile.mkdtemp, prefix=prefix, dir=data.parent))
    try:
        major = await asyncio.to_thread(
            installation.installed_major, instance.bin_dir, instance.owner
        )
        await asyncio.to_thread(_make_skeleton, folder, instance.owner, major)
        yield folder
    finally:
        await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)


def _remove_stale(parent: Path, prefix: str) -> None:
    for path in parent.iterdir():
        with contextlib.suppress(FileNotFoundError):  # Another trial has just ended.
            if path.name.startswith(prefix) and time.time() - path.stat().st_mtime > TRIAL_TTL_S:
                shutil.rmtree(path, ignore_errors=True)


def _make_skeleton(folder: Path, owner: Owner | None, major: int) -> None:
    (folder / "PG_VERSION").write_text(f"{major}\n")
    (folder / conf_format.POSTGRESQL_CONF).touch()
    for name in layout.DIRECTORIES:
        (folder / name).mkdir(mode=0o700)
    for path in (folder, *folder.rglob("*")):
        set_owner(path, owner)


async def _write_control_file(folder: Path, instance: Instance, major: int, size: int) -> None:
    """Have PostgreSQL write a control file, as initdb does. Raises Unavailable on failure, which
    does not mean that the configuration is wrong: the disk may be full."""
    first = (
        "--boot",
        *(("-x1",) if major < Since.BOOT_WITHOUT_PROCESS_TYPE else ()),
        "-X",
        str(size),
        "-F",
    )
    options = ("-c", "shared_buffers=1MB", "-D", str(folder))
    code, output = await _run_postgres(replace(instance, data_dir=folder), (*first, *options))
    if code:
        raise Unavailable("postgres", _summarize(output))


def _configure(folder: Path, config: ServerConfig) -> ServerConfig:
    """Write the configuration files that a start of the member's server would find."""
    trial = replace(config, data_dir=folder, config_dir=None, custom_conf=_read_base(config))
    auto = config.data_dir / conf_format.AUTO_CONF
    if auto.exists():
        write_file(folder / auto.name, auto.read_bytes(), config.owner, durably=False)
        strip_auto_conf(folder, config.owner)
    configured = {
        conf_format.HBA_CONF: config.access.pg_hba,
        conf_format.IDENT_CONF: config.access.pg_ident,
    }
    for name, given in configured.items():
        if not given and (config.conf_dir / name).exists():
            trial_files.copy_file(config, config.conf_dir / name, folder)
    trial = _with_hosts_file(trial, config)
    conf_files.write_static(trial, segment_size=config.segment_size())
    if not (folder / conf_format.HBA_CONF).exists():
        lines = agent_files.records_conf(first_hba.lines(config))
        write_file(folder / conf_format.HBA_CONF, lines, config.owner, durably=False)
    role = agent_files.role_conf(agent_files.Role())
    write_file(folder / conf_format.ROLE_CONF, role, config.owner, durably=False)
    write_file(folder / "recovery.signal", b"", config.owner, durably=False)
    return trial


def _with_hosts_file(trial: ServerConfig, config: ServerConfig) -> ServerConfig:
    """Have the trial read the lines of pg_hosts.conf that the member's server would read."""
    name = hosts_file.PARAMETER
    if hosts_file.lines(config, trial.major):
        return replace(trial, parameters={n: v for n, v in trial.parameters.items() if n != name})
    if (file := hosts_file.operators_file(config)).exists():
        trial_files.copy_file(config, file, trial.data_dir)
    named = {name: str(hosts_file.path(config))} if name in config.parameters else {}
    access = replace(trial.access, pg_hosts=())
    return replace(trial, access=access, parameters={**trial.parameters, **named})


def _read_base(config: ServerConfig) -> bytes:
    """Return the content of the file that postgresql.conf includes before the parameters."""
    if config.custom_conf is not None:
        return config.custom_conf
    for name in (conf_format.BASE_CONF, conf_format.POSTGRESQL_CONF):
        if (path := config.conf_dir / name).exists() and not conf_format.is_written_by_agent(path):
            return agent_files.read_custom_conf(path)
    return b""


async def _preload_options(trial: Instance, libraries: Sequence[str]) -> tuple[str, ...]:
    if not libraries:
        return ()
    name = "shared_preload_libraries"
    quoted = ('"' + library.replace('"', '""') + '"' for library in libraries)
    names = filter(None, (await _setting(trial, name), *quoted))
    return (f"--{name}={','.join(names)}",)


async def _start(
    trial: Instance, major: int, server_stopped: bool, options: tuple[str, ...]
) -> str:
    small = () if server_stopped else _SMALL_MEMORY
    old = ("--stats_temp_directory=pg_stat_tmp",) if major < Since.STATISTICS_IN_MEMORY else ()
    arguments = (*trial.path_arguments, *_OPTIONS, *small, *old, *options)
    _, output = await _run_postgres(trial, arguments)
    if any(os.strerror(errno.ENOSPC) in line for line in output):
        raise Unavailable("postgres", _summarize(output))
    if not any(_STARTUP_MESSAGE in line for line in output):
        return _summarize(output)
    if server_stopped or major < Since.SHARED_MEMORY_SIZE:
        return ""
    needed = await _setting(trial, "shared_memory_size", *_OPTIONS) or ""
    return _memory_problem(int(needed) if needed.isdigit() else 0, trial.parameters)


async def _setting(trial: Instance, name: str, *options: str) -> str | None:
    """Return the value that the trial's parameter would have; None if PostgreSQL cannot tell."""
    code, output = await _run_postgres(trial, ("-C", name, *trial.path_arguments, *options))
    return None if code else "".join(output[-1:])


async def _run_postgres(trial: Instance, args: tuple[str, ...]) -> tuple[int, tuple[str, ...]]:
    env = {"PGDATA": str(trial.data_dir.absolute())}
    return await tools.run_postgres(
        trial.bin_dir, args, trial.owner, timeout=time_limit(TIMEOUT_S), env=env
    )


def _summarize(output: tuple[str, ...]) -> str:
    """Join PostgreSQL's messages about the trial into one line, omitting follow-on messages."""
    lines = [line.partition(": ")[2].strip() for line in output if not _NOISE.search(line)]
    return "; ".join(line for line in lines if line)


def _name_real_files(error: str, config: ServerConfig, folder: Path) -> str:
    """Replace the trial's files in the message with those that the operator has to correct."""

    def place(found: re.Match[str]) -> str:
        file = config.conf_dir / f"{found[2]}.conf"
        if file.name == conf_format.HOSTS_CONF:
            file = hosts_file.operators_file(config)
        configured = {
            "pg_hba": config.access.pg_hba,
            "pg_ident": config.access.pg_ident,
            "pg_hosts": config.access.pg_hosts,
        }
        if not configured[found[2]] and file.exists():
            return f"line {found[1]} of {file}"
        # pgregent writes one line above the first record, so entry N is in line N + 1.
        return f"entry {int(found[1]) - 1} of {found[2]}"

    base = config.custom_conf_path or config.conf_dir / conf_format.BASE_CONF
    error = _FILE_LINE.sub(place, error).replace(str(folder / conf_format.CUSTOM_CONF), str(base))
    beside_hba = _NAMED_IN_HBA + re.escape(str(folder.absolute()))
    error = re.sub(beside_hba, lambda found: f"{found[1]}{config.conf_dir.absolute()}", error)
    return error.replace(folder.name, config.data_dir.name)


def _check_not_for_lack_of(incomplete: Iterable[str], error: str) -> None:
    """Raise Unavailable if the error names an entry of which the trial had no complete copy."""
    for name in sorted(incomplete):
        if re.search(rf"""(?<![^\s"'/]){re.escape(name)}(?=["'/:])""", error):
            raise Unavailable(
                "postgres",
                f"a trial start needs {name}, of which it has no complete copy: keep only small, "
                "readable files there, or move it out of the data directory",
            )


def _memory_problem(needed_mb: int, parameters: Mapping[str, str]) -> str:
    """Return why the kernel would deny `needed_mb` of shared memory, or kill the server once it
    uses them; empty if it would not."""
    lines = (line.split() for line in Path("/proc/meminfo").read_text().splitlines())
    have = {line[0].rstrip(":"): int(line[1]) for line in lines}
    mode = Path("/proc/sys/vm/overcommit_memory").read_text().strip()
    have_huge = have.get("HugePages_Total", 0) * have.get("Hugepagesize", 0)
    huge_pages = parameters.get("huge_pages", "").lower()
    # Huge pages do not count towards a control group's memory.
    may_be_huge = not is_off(huge_pages) and needed_mb <= have_huge >> 10
    if not may_be_huge and (allowed := control_groups.memory_limit()) and needed_mb > allowed >> 20:
        return (
            f"the server needs {needed_mb} MB of shared memory, and its container or control group "
            f"may use {allowed >> 20} MB: lower shared_buffers, or raise that limit"
        )
    if is_on(huge_pages):
        limit = have_huge
        what = "in huge pages"
    elif mode == "0":
        limit = have["MemTotal"] + have["SwapTotal"]
        what = "including swap"
    elif mode == "2":
        limit = have["CommitLimit"]
        what = "for all programs (CommitLimit)"
    else:
        return ""
    if needed_mb <= limit >> 10:
        return ""
    return (
        f"the server needs {needed_mb} MB of shared memory, and this machine has {limit >> 10} MB "
        f"{what}: lower shared_buffers"
    )
