"""A copy of the checkout, in which the source gets probes or a bug, and pytest runs."""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.rigs.planting import observer

Event = dict[str, Any]
_CLEAN_UP_S = 90.0
_NOT_COPIED = shutil.ignore_patterns(".git", ".venv", ".test-record", "dist", "*.pyc.*")
_DROPPED = ("PYTHONDONTWRITEBYTECODE", "PYTHONPYCACHEPREFIX", "PYTEST_ADDOPTS")


class Workplace:
    def __init__(self, *, original: Path, root: Path) -> None:
        self.root = root
        self.source = root / "src/pgregent"
        self.cancelled = False
        """Another thread sets this to end the running tests."""
        if (original / ".git").exists():  # Some tests take earlier releases from the history.
            clone = ("git", "clone", "--quiet", "--shared", "--no-checkout", original, root)
            subprocess.run(clone, check=True)
        shutil.copytree(original, root, ignore=_NOT_COPIED, dirs_exist_ok=True)

    @contextmanager
    def changed(self, files: Mapping[str, bytes]) -> Generator[None]:
        """Give these files of the source another content for a while."""
        originals = {file: (self.source / file).read_bytes() for file in files}
        self._write(files)
        try:
            yield
        finally:
            self._write(originals)

    def _write(self, files: Mapping[str, bytes]) -> None:
        for file, content in files.items():
            path = self.source / file
            path.write_bytes(content)
            # Python would keep the bytecode after a change of the same size in the same second.
            for compiled in (path.parent / "__pycache__").glob(f"{path.stem}.*"):
                compiled.unlink()

    def run_pytest(
        self, options: Sequence[str], is_enough: Callable[[list[Event]], bool] = lambda _: False
    ) -> tuple[int | None, list[Event]]:
        """Return pytest's exit code, which is None if it was stopped, and the observer's events."""
        events: list[Event] = []
        (self.root / observer.EVENTS).write_text("")
        with (self.root / observer.EVENTS).open() as file, self._started(options) as process:
            unread = ""
            while True:
                code = process.poll()
                *lines, unread = (unread + file.read()).split("\n")
                events += map(json.loads, lines)
                if self.cancelled:
                    raise InterruptedError
                if code is not None or is_enough(events):
                    return code, events
                time.sleep(0.1)

    def output(self) -> str:
        """Return what the last run of pytest has printed."""
        return (self.root / "planting-output").read_text(errors="replace")

    @contextmanager
    def _started(self, options: Sequence[str]) -> Generator[subprocess.Popen[bytes]]:
        environment = {name: value for name, value in os.environ.items() if name not in _DROPPED}
        environment["PYTHONPATH"] = os.pathsep.join((str(self.root / "src"), str(self.root)))
        plugins = ("-p", observer.__name__, "-p", "no:cacheprovider", "--no-record")
        with (self.root / "planting-output").open("w") as output:
            process = subprocess.Popen(
                [sys.executable, "-m", "pytest", *plugins, "--tb=line", "-q", *options],
                cwd=self.root,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        try:
            yield process
        finally:
            process.send_signal(signal.SIGINT)  # pytest then stops its servers.
            try:
                process.wait(_CLEAN_UP_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
