"""Runs schedules over several sessions, and keeps the totals in a file."""

import copy
import json
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from pgregent.core.errors import Refused
from tests.page import PAGE, fill
from tests.sim.pool import play_on_all_cores
from tests.sim.tally import Tally, core_hash

TALLY = PAGE.parent / "proof" / "simulation.json"
SAVE_EVERY = 10.0


class StoredTally:
    """The stored totals of one version of the core. A changed core restarts with new seeds."""

    def __init__(self, path: Path = TALLY, core: str = "") -> None:
        self.path = path
        self.core = core or core_hash()
        self.tally = Tally()
        self.first = self.next = 1
        if path.exists():
            self._read()

    def _read(self) -> None:
        try:
            found: dict[str, Any] = json.loads(self.path.read_text())
            self.first = self.next = found["seeds"][1] + 1
            if found["core"] == self.core:
                self.first = found["seeds"][0]
                self.tally = Tally.from_json(found)
        except (ValueError, KeyError, TypeError, IndexError) as error:
            raise Refused(
                f"{self.path}: not a tally of schedules ({error!r}): remove it, or restore it "
                "from the repository"
            ) from error

    def save(self) -> None:
        """Replace the file atomically."""
        found = {"core": self.core, "seeds": [self.first, self.next - 1], **self.tally.as_json()}
        self.path.parent.mkdir(parents=True, exist_ok=True)
        temporary = self.path.with_suffix(".new")
        temporary.write_text(json.dumps(found, indent=2) + "\n")
        os.replace(temporary, self.path)

    def play(
        self,
        schedules: int,
        jobs: int,
        on_progress: Callable[["StoredTally"], None],
        limit: float | None,
    ) -> None:
        """Run until the total is `schedules`, or `limit` seconds have passed. The totals are saved
        even after Ctrl-C."""
        remaining = schedules - self.tally.schedules
        if remaining <= 0:
            return
        parts = play_on_all_cores(self.next, self.next + remaining - 1, jobs=jobs, seconds=limit)
        try:
            self._add(parts, on_progress)
        finally:
            self.save()

    def _add(
        self, parts: Iterator[tuple[range, Tally]], on_progress: Callable[["StoredTally"], None]
    ) -> None:
        saved_at = time.monotonic()
        for seeds, tally in parts:
            played = copy.deepcopy(self.tally)
            played.add(tally)
            # In one statement, which Ctrl-C cannot interrupt half-way.
            self.tally, self.next = played, seeds.stop
            on_progress(self)
            if time.monotonic() - saved_at > SAVE_EVERY:
                self.save()
                saved_at = time.monotonic()


def report(page: Path = PAGE, path: Path = TALLY) -> None:
    """Write the stored totals into the page, unless the core has changed since."""
    fill(page, "simulation", _summary(StoredTally(path)))


def _summary(proof: StoredTally) -> str:
    tally = proof.tally
    if not tally.schedules:
        return "No totals have been recorded for this version.\n"
    faults, bad = sum(tally.fault_counts.values()), len(tally.failures)
    result = f"{bad} {'run' if bad == 1 else 'runs'} failed" if bad else "No run failed"
    return (
        f"{tally.schedules:,} runs had {faults:,} faults, {tally.terms:,} terms and "
        f"{tally.acked:,} acknowledged commits. {result}.\n"
    )
