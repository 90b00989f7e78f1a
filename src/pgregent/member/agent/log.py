"""Sets up logging from the configuration section `log`, and the log's copy for reports."""

import contextlib
import copy
import logging
import os
import queue
import sys
import threading
import time
from collections.abc import Collection, Generator, Iterable
from dataclasses import dataclass
from logging.handlers import QueueHandler, RotatingFileHandler
from pathlib import Path
from typing import Any

lazy from pythonjsonlogger.json import JsonFormatter

from pgregent import __version__
from pgregent.common.manual.references import with_addresses
from pgregent.core.errors import Refused
from pgregent.member.agent.log_copy import LogCopy
from pgregent.member.config.sections.log import Log

FILE = "pgregent.log"
_HANDLER_NAME = "pgregent"
_FORMAT = "%(asctime)s %(levelname)s %(message)s"
_END = sentinel("_END")
_COPY_QUEUE_SIZE = 1000
FLUSH_S = 1.0
"""Seconds to wait for unwritten lines when a log is closed."""
_named: set[str] = set()
"""The loggers that have a level of their own."""
_copies: dict[Path, _ReadableCopy] = {}
"""The copy that is being written, by its state directory."""


@dataclass(slots=True)
class _Manual:
    url: str | None = None


_manual = _Manual()


def refer_to_manual_at(url: str | None) -> None:
    """From now on, log the manual's sections with addresses below `url`; if None, with paths."""
    _manual.url = url


def configure_log(config: Log) -> None:
    """Apply `config`. Raises Refused, and changes nothing, if the log file cannot be written."""
    writer = _handler(config)
    writer.setFormatter(_formatter(config))
    handler = _QueuedHandler(writer, config.max_queue_size)
    handler.name = _HANDLER_NAME
    if config.traceback_level == "debug" and config.level != "debug":
        handler.addFilter(_without_traceback)
    root = logging.getLogger()
    before = [old for old in root.handlers if old.name == _HANDLER_NAME]
    root.addHandler(handler)
    for old in before:
        root.removeHandler(old)
        old.close()
    root.setLevel(config.level.upper())
    for name in _named - config.loggers.keys():
        logging.getLogger(name).setLevel(logging.NOTSET)
    for name, level in config.loggers.items():
        logging.getLogger(name).setLevel(level.upper())
    _named.update(config.loggers)


@contextlib.contextmanager
def copying_log(state_dir: Path) -> Generator[None]:
    """Copy the log to the state directory during the block, without the level `debug`. The copy
    also gets the agent's start, and the error that ends the block, which Python only prints.

    The copy has a thread of its own: while the data's disk hangs, the log itself has to go on.
    """
    _copies[state_dir] = _ReadableCopy(state_dir)
    handler = _QueuedHandler(_copies[state_dir], _COPY_QUEUE_SIZE)
    handler.setLevel(logging.INFO)
    only_copy = logging.Logger(_HANDLER_NAME)
    only_copy.addHandler(handler)
    only_copy.info("agent starting: pgregent %s, process %d", __version__, os.getpid())
    logging.getLogger().addHandler(handler)
    try:
        yield
    except Exception as error:
        only_copy.error("agent exiting: %s", error, exc_info=not isinstance(error, Refused))
        raise
    finally:
        logging.getLogger().removeHandler(handler)
        handler.close()
        del _copies[state_dir]


def unwritten_lines(state_dir: Path) -> tuple[list[str], int]:
    """Return the lines that this process could not yet add to the copy, as on a full disk, and the
    number of those that it has dropped before them."""
    found = _copies.get(state_dir)
    return found.unwritten() if found else ([], 0)


class _ReadableCopy(LogCopy):
    def unwritten(self) -> tuple[list[str], int]:
        """Return the lines not yet written, and the number of dropped ones. Thread-safe."""
        return [line.decode().rstrip("\n") for line in self._unwritten.copy()], self._dropped


class _QueuedHandler(QueueHandler):
    """Writes the log in a separate thread, so that no caller blocks on a hung disk or pipe. Lines
    are dropped while the queue is full; a later line reports how many."""

    def __init__(self, writer: logging.Handler, size: int) -> None:
        self._records: queue.Queue[Any] = queue.Queue(size)
        super().__init__(self._records)
        self._writer = writer
        self._dropped = 0
        self._thread = threading.Thread(target=self._write, name="log", daemon=True)
        self._thread.start()

    def prepare(self, record: logging.LogRecord) -> logging.LogRecord:
        """Format now: the arguments may change before the thread writes. The next handler may
        change the record, too."""
        record = copy.copy(record)
        record.msg = record.getMessage()
        record.args = None
        return record

    def enqueue(self, record: logging.LogRecord) -> None:
        """Queue the record without waiting; drop and count it if the queue is full."""
        try:
            if self._dropped:
                text = f"dropped {self._dropped} log lines: the log queue was full"
                lost = logging.LogRecord(_HANDLER_NAME, logging.WARNING, "", 0, text, None, None)
                self._records.put_nowait(lost)
                self._dropped = 0
            self._records.put_nowait(record)
        except queue.Full:
            self._dropped += 1

    def _write(self) -> None:
        while (record := self._records.get()) is not _END:
            record.msg = with_addresses(record.msg, lambda: _manual.url)
            self._writer.handle(record)
            self._records.task_done()
        # Python flushes a closed handler again when it exits, and would wait for `_END`.
        self._records.task_done()

    def flush(self) -> None:
        """Wait up to one second for the queue to be written."""
        until = time.monotonic() + FLUSH_S
        while self._records.unfinished_tasks and time.monotonic() < until:
            time.sleep(0.001)

    def close(self) -> None:
        """End the thread once the queue is written. A hung thread ends with the process."""
        self.flush()
        with contextlib.suppress(queue.Full):
            self._records.put_nowait(_END)
            self._thread.join(FLUSH_S)
        if not self._thread.is_alive():
            self._writer.close()
        super().close()


class _FileHandler(RotatingFileHandler):
    """A rotating log whose files get the permissions in `log.mode`."""

    def __init__(self, path: Path, config: Log) -> None:
        self._mode = config.mode
        super().__init__(
            path, maxBytes=config.file_size, backupCount=config.file_num, encoding="utf-8"
        )

    def _open(self) -> Any:
        stream = super()._open()
        if self._mode is not None:
            Path(self.baseFilename).chmod(self._mode)
        return stream


def _handler(config: Log) -> logging.Handler:
    if config.dir is None:
        return logging.StreamHandler(sys.stderr)
    try:
        return _FileHandler(config.dir / FILE, config)
    except OSError as error:
        raise Refused(
            f"log.dir: could not open {config.dir / FILE}: {error.strerror}; expected a directory "
            "that the agent can write to",
            "unwritable_file",
        ) from error


def _formatter(config: Log) -> logging.Formatter:
    form = config.format or _FORMAT
    if config.type == "json":
        renamed: dict[str, str] = {}
        if isinstance(form, tuple):
            renamed = {name: shown for name, shown in form if name != shown}
            form = " ".join(f"%({name})s" for name, _ in form)
        formatter: logging.Formatter = JsonFormatter(
            form, config.dateformat, rename_fields=renamed, static_fields=dict(config.static_fields)
        )
    else:
        formatter = logging.Formatter(str(form), config.dateformat)
    formatter.default_msec_format = "%s.%03d"
    return formatter


def _without_traceback(record: logging.LogRecord) -> bool:
    if record.exc_info:
        record.msg = f"{record.getMessage()}: {record.exc_info[1]!r}"
        record.args = record.exc_info = record.exc_text = None
    return True


def log_config_warnings(warnings: Iterable[str], harmless: Collection[str]) -> None:
    """Log a configuration's warnings; the harmless ones only at the level INFO."""
    for warning in warnings:
        level = logging.INFO if warning in harmless else logging.WARNING
        logging.getLogger("pgregent").log(level, "%s", warning)
