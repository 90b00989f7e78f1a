"""Recovers a data directory that is not in use, and promotes it to a chosen timeline.

PostgreSQL runs in single-user mode, so no client connects, nothing is archived, and no subscription
runs. It takes the first timeline that has no history file, so placeholders choose the number.
"""

import asyncio
import contextlib
import os
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from pgregent.common.utilities import superuser_sessions
from pgregent.common.utilities.atomic_files import file_errors, remove_file, write_file
from pgregent.common.utilities.timeline_history import STUB, history_name, is_stub
from pgregent.common.utilities.wal_names import (
    format_lsn,
    segment_name,
    segment_number,
    without_timeline,
)
from pgregent.core.errors import Refused
from pgregent.member.server.conf import conf_files
from pgregent.member.server.datadir import extension_subscriptions
from pgregent.member.server.process import long_scripts
from pgregent.member.server.promotion import unlogged_sequences
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf import agent_files, hba
from pgregent.postgres.conf.setting_lines import format_settings, format_value
from pgregent.postgres.formats import conf_format
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.programs import tools
from pgregent.postgres.wal import segments, timelines

REPORT_EVERY = 2.0
KEPT_SEGMENTS = 16
ABORT_RECOVERY = 200
"""PostgreSQL takes an exit code of restore_command up to 125 for the end of the archive."""

_FETCHED = "pgregent.fetched"
"""The file in the data directory that lists the segments fetched so far."""
_MISSED = "pgregent.missed"
"""Likewise for those that the archive did not have."""
_SINGLE_USER = {
    "search_path": superuser_sessions.SETTINGS["search_path"],
    "archive_cleanup_command": "",
    "archive_mode": "on",  # Keeps the new timeline's WAL for the archiver.
    "hot_standby": "off",
    "huge_pages": "off",
    "lc_messages": "C",
    "log_checkpoints": "off",
    "log_destination": "stderr",
    "log_line_prefix": "",
    "log_min_messages": "warning",
    "recovery_min_apply_delay": "0",
    "recovery_target_action": "promote",
    "shared_buffers": "128MB",  # The member's own server may be running.
    "synchronous_commit": "local",
}
_PASSWORD_SAFE_SETTINGS = {
    "default_transaction_read_only": "off",
    "log_error_verbosity": "terse",
    "log_min_duration_statement": "-1",
    "log_min_error_statement": "panic",
    "log_statement": "none",
    "password_encryption": "scram-sha-256",
    "shared_preload_libraries": "",
}
"""Settings that keep passwords out of the server log and of extensions."""
_STOP = re.compile("LOG:  (recovery stopping.*)")
_LAST_COMMIT = re.compile("LOG:  last completed transaction was at log time (.*)")
_SUBSCRIPTION = re.compile(r'1: enabled = "(.*)"\s+\(typeid')
_ENABLED = "SELECT subname AS enabled FROM pg_catalog.pg_subscription WHERE subenabled\n"
_DISABLE = "UPDATE pg_catalog.pg_subscription SET subenabled = false WHERE subenabled\n"
_DATABASE = re.compile(r'1: database = "([0-9a-f]+)"')
_DATABASES = (
    "SELECT encode(textsend(datname::text), 'hex') AS database FROM pg_catalog.pg_database "
    "WHERE (datallowconn OR datconnlimit = -2) AND datname <> 'template1'\n"
)
_OUTCOMES = (
    *(_STOP, _LAST_COMMIT, _SUBSCRIPTION, _DATABASE),
    *(extension_subscriptions.ORIGIN, extension_subscriptions.SUBSCRIPTION),
)
_FOR_EACH_DATABASE = {"archive_mode": "off", "wal_keep_size": "1TB", "shared_preload_libraries": ""}
"""With archiving, every shutdown would begin another segment. See `_leave_for_archiver`."""

Progress = Callable[[str], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class Recovery:
    """How to recover: along `timeline`, to the target in `settings`, onto a timeline above `above`.

    `fetch` is a restore_command for segments, or empty. The exit codes `missing` say that there is
    no such file; any other failure aborts the recovery. `histories` are the archive's.

    Subscriptions are disabled: the data's original may still run, and each change in a publisher's
    slot goes to only one of the two. Only the undo of a restore `keeps_subscriptions`.
    """

    timeline: int
    histories: Mapping[int, bytes]
    above: int
    settings: Mapping[str, str]
    fetch: str = ""
    missing: tuple[int, ...] = (1,)
    is_operators_fetch: bool = False
    keeps_subscriptions: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Recovered:
    """`timeline` begins at `end_lsn`. `stop` is PostgreSQL's message if it reached a target."""

    system_id: int
    timeline: int
    end_lsn: int
    stop: str
    missed: int | None
    """The number of the segment for lack of which the recovery ended, if it did."""
    last_commit: datetime | None
    subscriptions: tuple[str, ...]
    """Those that the recovery has disabled."""
    databases: tuple[str, ...]
    """Those that should accept connections, except template1, in which the recovery has run."""
    extension_notes: tuple[str, ...] = ()
    """What has become of the subscriptions of extensions, such as pglogical."""


async def recover(
    config: ServerConfig, place: Path, recovery: Recovery, progress: Progress, output_file: Path
) -> Recovered:
    """Recover and promote the data directory `place`, and give the agent's roles their configured
    passwords. After a failure, PostgreSQL's last lines are in `output_file`. Raises Refused."""
    # pgBackRest archives and restores only for the directory into which it restored the backup.
    restored = replace(config, data_dir=place, config_dir=None)
    with file_errors("could not access", name_file=True):
        timeline = await asyncio.to_thread(_write_histories, restored, recovery)
        await asyncio.to_thread(_write_config, restored, recovery, config.state_dir)
        progress("replaying WAL")
        is_script = recovery.is_operators_fetch
        name = "the recovery with your restore_command"
        with long_scripts.idle_limit(config.state_dir, name, is_script=is_script) as idle:
            replay = _run_single_user(restored, output_file, {}, idle=idle)
            output = await reporting(replay, _Replay(restored).advance, progress)
        end_lsn = await asyncio.to_thread(_clean_up, restored, timeline)
        await asyncio.to_thread(unlogged_sequences.repair_stopped, place, restored.major)
        missed = await asyncio.to_thread(_first_missed, place, end_lsn)
    progress(f"promoted to timeline {timeline}; setting the passwords")
    more = _DATABASES
    if not recovery.keeps_subscriptions:
        more += _ENABLED + _DISABLE + extension_subscriptions.LIST_ORIGINS
    answers = await set_passwords(config, place, output_file, more)
    control = await asyncio.to_thread(config.control_data, place)
    times = [datetime.fromisoformat(time).astimezone(UTC) for time in _found(_LAST_COMMIT, output)]
    done = Recovered(
        system_id=control.system_identifier,
        timeline=timeline,
        end_lsn=end_lsn,
        stop="".join(_found(_STOP, output)),
        missed=missed,
        last_commit=max(times, default=None),
        subscriptions=_found(_SUBSCRIPTION, answers),
        databases=tuple(os.fsdecode(bytes.fromhex(name)) for name in _found(_DATABASE, answers)),
    )
    if origins := _found(extension_subscriptions.ORIGIN, answers):
        progress("disabling the subscriptions of extensions")
        notes = await _disable_in_each_database(restored, done, origins, output_file)
        return replace(done, extension_notes=notes)
    return done


async def _disable_in_each_database(
    restored: Instance, done: Recovered, origins: Sequence[str], output_file: Path
) -> tuple[str, ...]:
    """Disable the subscriptions that have these origins, and return the notes for the operator. A
    damaged database does not keep the others from being restored."""
    settings = {**_PASSWORD_SAFE_SETTINGS, **_FOR_EACH_DATABASE}
    statements = extension_subscriptions.DISABLE
    found = dict[str, str]()
    for name in done.databases:
        with contextlib.suppress(Refused):
            output = await _run_single_user(restored, output_file, settings, statements, name)
            found |= extension_subscriptions.notes_by_origin(name, output)
        if found.keys() >= set(origins):
            break
    await asyncio.to_thread(_leave_for_archiver, restored, done)
    return tuple(extension_subscriptions.notes(origins, found))


def subscription_notes(done: Recovered) -> tuple[str, ...]:
    """Tell the operator what to do about each subscription that the recovery has disabled."""
    return done.extension_notes + tuple(
        f"the subscription {name} was disabled. If this cluster replaces its original, copy the "
        "tables again, or accept that the publisher does not resend changes; then run ALTER "
        "SUBSCRIPTION ... ENABLE. In a copy, leave it disabled, and set its slot_name to NONE "
        "before you drop it"
        for name in done.subscriptions
    )


async def unusable_databases(
    instance: Instance, place: Path, done: Recovered, progress: Progress, output_file: Path
) -> dict[str, str]:
    """Connect to each database of the recovered `place`, and return the errors by name."""
    restored = replace(instance, data_dir=place, config_dir=None)
    errors = dict[str, str]()
    for count, name in enumerate(done.databases):
        if count % 20 == 0:
            progress(f"connecting to each database: {count} of {len(done.databases)}")
        try:
            await _run_single_user(restored, output_file, _FOR_EACH_DATABASE, database=name)
        except Refused as error:
            errors[name] = str(error).removeprefix("recovery failed: ")
    await asyncio.to_thread(_leave_for_archiver, restored, done)
    return errors


def _leave_for_archiver(restored: Instance, done: Recovered) -> None:
    """Mark the segments that have been completed since the recovery as ready for the archive."""
    place = restored.data_dir
    size = segments.segment_size(place)
    for number in range(done.end_lsn // size, restored.control_data().redo_lsn // size):
        name = segment_name(done.timeline, number, size)
        write_file(place / "pg_wal" / "archive_status" / f"{name}.ready", "", restored.owner)


async def set_passwords(
    config: ServerConfig, place: Path, output_file: Path, more: str = ""
) -> Sequence[str]:
    """Give the agent's roles in the recovered `place` their configured passwords, and run the
    statements `more`. Return the lines that tell the outcome. Raises Refused."""
    restored = replace(config, data_dir=place, config_dir=None)
    statements = _role_statements(config) + more
    answers = await _run_single_user(restored, output_file, _PASSWORD_SAFE_SETTINGS, statements)
    if errors := [line for line in answers if "ERROR:" in line and "already exists" not in line]:
        raise Refused(f"could not set up the agent's roles: {errors[0]}")
    return answers


async def reporting[T](work: Awaitable[T], measure: Callable[[], str], progress: Progress) -> T:
    """Return the result of `work`. Meanwhile call `measure` in a thread, and report its text."""
    task = asyncio.ensure_future(work)
    loop = asyncio.get_running_loop()
    pause = REPORT_EVERY
    last = ""
    changed_at = loop.time()
    try:
        while not (await asyncio.wait({task}, timeout=pause))[0]:
            began = loop.time()
            with contextlib.suppress(OSError, Refused):
                if (text := await asyncio.to_thread(measure)) != last:
                    last = text
                    changed_at = began
                    progress(text)
                elif text and (minutes := int(began - changed_at) // 60):
                    progress(f"{text}; unchanged for {minutes} min")
            pause = max(REPORT_EVERY, 10 * (loop.time() - began))
        return task.result()
    finally:
        task.cancel()
        await asyncio.wait({task})


class _Replay:
    """Follows the replay, and removes the segments that it has passed: in single-user mode there
    are no restartpoints, so pg_wal would grow by all WAL since the backup."""

    def __init__(self, restored: Instance) -> None:
        self._restored = restored
        self._read = 0
        self._present: list[str] = []

    def advance(self) -> str:
        place = self._restored.data_dir
        with (place / _FETCHED).open("rb") as file:
            file.seek(self._read)
            lines = file.read().rpartition(b"\n")[0].decode().split()
        self._read += sum(len(name) + 1 for name in lines)
        self._present += lines
        if not self._present:
            return ""
        size = segments.segment_size(place)
        newest = self._present[-1]
        number = segment_number(newest, size)
        # The end of recovery reads prepared transactions from pg_wal.
        if not self._restored.control_data().standby_minimums["max_prepared_transactions"]:
            oldest = without_timeline(segment_name(0, max(0, number - KEPT_SEGMENTS), size))
            for name in (name for name in self._present if without_timeline(name) < oldest):
                (place / "pg_wal" / name).unlink(missing_ok=True)
                (place / "pg_wal" / "archive_status" / f"{name}.done").unlink(missing_ok=True)
            self._present = [name for name in self._present if without_timeline(name) >= oldest]
        return f"replaying WAL at {format_lsn(number * size)}, segment {newest}"


def _write_histories(restored: Directories, recovery: Recovery) -> int:
    """Put a history file for every used timeline into pg_wal. Return the first unused one."""
    place = restored.data_dir
    own = timelines.history_files(restored.data_dir)
    real = {n: text for n, text in recovery.histories.items() if not is_stub(text)}
    known = {**own, **real}
    ancestors = timelines.ancestor_histories(known.get(recovery.timeline, b""))
    newest = max((recovery.above, recovery.timeline, *own, *recovery.histories))
    for number in range(2, newest + 1):
        text = known.get(number, STUB)
        text = ancestors.get(number, text) if is_stub(text) else text
        if text != own.get(number):
            write_file(place / "pg_wal" / history_name(number), text, restored.owner)
    return newest + 1


def _write_config(restored: ServerConfig, recovery: Recovery, state_dir: Path) -> None:
    place = restored.data_dir
    owner = restored.owner
    remove_file(place / "postmaster.pid")
    conf_format.ensure_base_conf(place, place, owner)
    # Settings in postgresql.auto.conf would override all others.
    conf_files.strip_auto_conf(restored, state_dir=state_dir)
    conf_files.write_static(restored, restored.control_data())
    settings = {
        **recovery.settings,
        "recovery_target_timeline": str(recovery.timeline),
        "restore_command": _restore_command(recovery),
    }
    write_file(place / conf_format.ROLE_CONF, format_settings(settings), owner)
    conf_format.set_standby_signal(place, False, owner)
    write_file(place / "recovery.signal", b"", owner)
    for name in (_FETCHED, _MISSED):
        write_file(place / name, b"", owner)


def _restore_command(recovery: Recovery) -> str:
    """Wrap the command so that no error looks like the end of the archive. History files come only
    from pg_wal, so the new timeline's number is certain."""
    missing = "|".join(map(str, recovery.missing))
    return (
        f"case %f in *.history) exit 1;; esac; ( {recovery.fetch or 'exit 1'}\n); "
        f"case $? in 0) echo %f >> {_FETCHED};; {missing}) echo %f >> {_MISSED}; exit 1;; "
        f"*) false;; esac || exit {ABORT_RECOVERY}"
    )


def _clean_up(restored: Instance, timeline: int) -> int:
    """Remove the recovery's settings, and return the LSN at which `timeline` begins."""
    place = restored.data_dir
    owner = restored.owner
    write_file(place / conf_format.ROLE_CONF, agent_files.role_conf(agent_files.Role()), owner)
    if (found := restored.control_data().timeline) != timeline:
        raise Refused(f"recovery ended on timeline {found}, expected {timeline}: try again")
    return timelines.correct_fork(place, timeline, owner).switch_lsn


def _first_missed(place: Path, end_lsn: int) -> int | None:
    """Read and remove the lists. Recovery asks for each segment under several timelines."""
    size = segments.segment_size(place)

    def numbers(file: Path) -> set[int]:
        names = file.read_text().split()
        remove_file(file)
        return {segment_number(name, size) for name in names}

    missed = numbers(place / _MISSED) - numbers(place / _FETCHED)
    return min((number for number in missed if number >= end_lsn // size), default=None)


def _role_statements(config: ServerConfig) -> str:
    """Create the agent's roles and set their passwords: the backup may have different ones."""
    text = ""
    for login, attribute in ((config.replication, "REPLICATION"), (config.superuser, "SUPERUSER")):
        # psycopg's quoting would keep a line break, which ends the statement here.
        role = hba.quote(login.user)
        secret = f" PASSWORD E{format_value(login.password)}" if login.password else ""
        text += f"CREATE ROLE {role}\nALTER ROLE {role} {attribute} LOGIN{secret}\n"
    return text


def _found(pattern: re.Pattern[str], lines: Sequence[str]) -> tuple[str, ...]:
    return tuple(match[1] for line in lines if (match := pattern.search(line)))


async def _run_single_user(
    restored: Instance,
    output_file: Path,
    settings: dict[str, str],
    statements: str = "",
    database: str = "template1",
    *,
    idle: float | None = tools.IDLE_TIMEOUT_S,
) -> Sequence[str]:
    """Run PostgreSQL in single-user mode until it has recovered and executed `statements`. Return
    its errors, and the lines that tell the outcome."""
    outcome: list[str] = []

    def on_line(line: str) -> None:
        if "ERROR:" in line or any(p.search(line) for p in _OUTCOMES):
            outcome.append(line)

    given = (f"--{name}={value}" for name, value in {**_SINGLE_USER, **settings}.items())
    code, lines = await tools.run_postgres(
        restored.bin_dir,
        ("--single", *restored.path_arguments, *given, "--", database),
        restored.owner,
        timeout=tools.NO_TIMEOUT_S,
        idle=idle,
        env=tools.data_dir_environment(restored.data_dir),  # For restore_command.
        statements=statements,
        on_line=on_line,
    )
    if code:
        # The output of restore_command may contain a secret.
        write_file(output_file, "".join(f"{line}\n" for line in lines))
        reasons = [line for line in lines if line.startswith(("FATAL:", "PANIC:"))]
        why = "; ".join(reasons) or f"exit code {code}"
        raise Refused(f"recovery failed: {why}; the last lines of output are in {output_file}")
    return outcome
