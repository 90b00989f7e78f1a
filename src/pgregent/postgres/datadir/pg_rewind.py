"""Runs the program pg_rewind, and interprets its output."""

import asyncio
import re
from collections.abc import Sequence
from pathlib import Path

from pgregent.common.utilities.atomic_files import Owner
from pgregent.core.errors import Refused
from pgregent.core.reasons import CANNOT_REWIND, UNCLEAN_SHUTDOWN
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import tools
from pgregent.postgres.wal.control_file import ControlData, controldata
from pgregent.postgres.wal.timelines import set_aside_above

BEGINS_WRITING = "need to copy"
"""With --progress, pg_rewind prints this before it changes the first file."""
STALLED_AFTER_S = 300.0
"""Seconds for which pg_rewind may make no progress. Once it has written, a kill costs a clone."""
_LISTS_SOURCE = "reading source file list"
"""After this line, only the source works, and for millions of files that takes long."""
_MISSING_WAL = re.compile(r'could not open file ".*/pg_wal/([0-9A-F]{24})": No such file')
_LASTING = re.compile(
    "needs to use either data checksums|from different systems|could not find common ancestor"
    "|could not (find previous|read) WAL record"
)
"""The errors that no further attempt cures. Any other is retried for a while."""


class MissingWal(Refused):
    """pg_rewind has to read the target's WAL `segment`, which is no longer in pg_wal."""

    def __init__(self, segment: str) -> None:
        super().__init__(f"pg_rewind needs the removed WAL segment {segment}")
        self.segment = segment


def check_shutdown(data_dir: Path, control: ControlData) -> None:
    """Raise Refused for a standby that has crashed. pg_rewind would recover it in single-user mode,
    which appends to a timeline that is not this server's."""
    if (data_dir / "standby.signal").exists() and not control.shut_down:
        raise Refused(
            f"cannot rewind a standby that was not shut down cleanly ({control.state})",
            UNCLEAN_SHUTDOWN,
        )


def needs_end_of_recovery(control: ControlData) -> bool:
    """Whether this standby has had no restartpoint on its timeline; see `_finish_recovery`."""
    return control.shut_down and control.min_recovery_end_timeline > control.timeline


async def dry_run(
    bin_dir: Path, data_dir: Path, source: conf_format.Upstream, owner: Owner | None
) -> bool:
    """Let pg_rewind find what it would copy to the cleanly stopped `data_dir`, and end it there: it
    would go on to fetch all of that. Return whether it has printed BEGINS_WRITING. Raises
    MissingWal, Refused, Unavailable."""
    would_write = asyncio.Event()

    def on_line(line: str) -> None:
        if BEGINS_WRITING in line:
            would_write.set()

    argv = [*_argv(bin_dir, data_dir, source, None), "--dry-run"]
    running = asyncio.create_task(_run(argv, owner, on_line))
    waiting = asyncio.create_task(would_write.wait())
    try:
        await asyncio.wait({running, waiting}, return_when=asyncio.FIRST_COMPLETED)
    finally:
        running.cancel()
        waiting.cancel()
        await asyncio.wait({running, waiting})
    if would_write.is_set() or (ended := running.result()).code == 0:
        return would_write.is_set()
    if missing := _MISSING_WAL.search(ended.output_tail):
        raise MissingWal(missing[1])
    code = CANNOT_REWIND if _LASTING.search(ended.output_tail) else ""
    raise Refused(f"pg_rewind failed: {ended.output_tail}{tools.hint(ended)}", code)


async def run_pg_rewind(
    bin_dir: Path,
    data_dir: Path,
    source: conf_format.Upstream,
    owner: Owner | None,
    *,
    config_file: Path | None = None,
    on_line: tools.OnLine | None = None,
) -> bool:
    """Run pg_rewind on the stopped `data_dir`. Return True if it was rewound; it then has the
    source's configuration files. Raises Refused or Unavailable, perhaps half-way: the data
    directory must then be cloned, never started.

    Run CHECKPOINT on the source first, or pg_rewind may wrongly find no rewind required.
    `config_file` locates a postgresql.conf outside `data_dir`; after a crash, that needs
    PostgreSQL 15. This also fails for a standby that has replayed WAL of the source's timeline, and
    so needs no rewind.
    """
    control = await asyncio.to_thread(controldata, bin_dir, data_dir)
    check_shutdown(data_dir, control)
    unfinished = needs_end_of_recovery(control)
    if unfinished:
        await _finish_recovery(bin_dir, data_dir, owner, config_file)
    # pg_rewind needs the file only for crash recovery, and has no option for it before 15.
    for_recovery = None if control.shut_down else config_file
    ended = await _run(_argv(bin_dir, data_dir, source, for_recovery), owner, on_line)
    if ended.code != 0:
        raise Refused(f"pg_rewind failed: {ended.output_tail}{tools.hint(ended)}")
    if "no rewind required" not in ended.output_tail:
        return True
    if unfinished:
        # If this server started, it would look for its next record where the source wrote another.
        raise Refused(
            "pg_rewind did not undo local WAL records on the source's timeline "
            f"{control.min_recovery_end_timeline}",
            "not_rewound",
        )
    if control.state == "shut down in recovery":
        # A walreceiver starts a timeline with a new segment. If it stopped before the replay
        # position, that segment has a hole there, and recovery would prefer it to the complete one.
        set_aside_above(data_dir, control.newest_timeline)
    return False


def _argv(
    bin_dir: Path, data_dir: Path, source: conf_format.Upstream, config_file: Path | None
) -> list[str]:
    return [
        str(bin_dir / "pg_rewind"),
        f"--target-pgdata={data_dir.absolute()}",
        f"--source-server={tools.tool_conninfo(source, 'pgregent_rewind')}",
        "--progress",
        *([f"--config-file={config_file}"] if config_file else []),
    ]


async def _run(
    argv: Sequence[str], owner: Owner | None, on_line: tools.OnLine | None
) -> tools.Result:
    """Run pg_rewind, and kill it if it stalls, as when its source has stopped answering."""
    patience = STALLED_AFTER_S

    def note_line(line: str) -> None:
        nonlocal patience
        patience = tools.IDLE_TIMEOUT_S if _LISTS_SOURCE in line else STALLED_AFTER_S
        if on_line is not None:
            on_line(line)

    return await tools.run(
        argv, owner=owner, timeout=tools.LONG_TIMEOUT_S, idle=lambda: patience, on_line=note_line
    )


async def _finish_recovery(
    bin_dir: Path, data_dir: Path, owner: Owner | None, config_file: Path | None
) -> None:
    """End a stopped standby's recovery on its current timeline, in single-user mode.

    Call this only before a rewind, which must undo the records that this appends. pg_rewind before
    16 takes the last checkpoint's timeline as the target's, and then searches for the last common
    checkpoint in the wrong place. Raises Refused, Unavailable.
    """
    conf_format.set_standby_signal(data_dir, False, owner)
    argv = [
        str(bin_dir / "postgres"),
        "--single",
        "-F",
        "-D",
        str(data_dir.absolute()),
        f"--data_directory={data_dir.absolute()}",
        *([f"--config_file={config_file}"] if config_file else []),
        "template1",
    ]
    ended = await tools.run(
        argv, owner=owner, timeout=tools.LONG_TIMEOUT_S, idle=tools.IDLE_TIMEOUT_S
    )
    if ended.code != 0:
        raise Refused(f"recovery of {data_dir} in single-user mode failed: {ended.output_tail}")
