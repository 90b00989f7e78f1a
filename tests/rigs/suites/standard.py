"""Decides whether an earlier pass of a test still counts."""

import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from tests.rigs.suites import backlog
from tests.rigs.suites.areas import AREAS, area_of
from tests.rigs.suites.backlog import Case
from tests.rigs.suites.fingerprints import SOURCE, Fingerprints, belongs_to
from tests.rigs.suites.record import Entry


def changed_since(commit: str) -> list[str]:
    """Return the files that differ from this commit. Raises CalledProcessError."""
    git = ("git", "--no-optional-locks")
    changed = [*git, "diff", "--name-only", "--no-renames", "--end-of-options", commit, "--"]
    new = [*git, "ls-files", "--others", "--exclude-standard"]
    outputs = (subprocess.check_output(command, text=True) for command in (changed, new))
    return [path for output in outputs for path in output.splitlines()]


@dataclass(frozen=True, slots=True, kw_only=True)
class Standard:
    fingerprints: Fingerprints
    only_packages: bool
    """Whether a pass outlasts changes outside the test's package."""
    not_before: float
    """Passes before this time do not count."""
    changed_files: Sequence[str] | None
    """What differs from a commit on which the tests without a record are assumed to have passed."""

    def left_of(self, cases: Sequence[Case], record: Mapping[str, Entry]) -> list[Case]:
        """Return the tests that have to run."""
        return backlog.left_of(cases, record, lambda case: self._is_met(case, record.get(case.id)))

    def packages_without_tests(self) -> list[str]:
        """Return the changed packages that no area is named after."""
        source = (path for path in self.changed_files or () if path.startswith(SOURCE))
        untested = (path for path in source if not any(belongs_to(area, path) for area in AREAS))
        return sorted({path.removeprefix(SOURCE).rpartition("/")[0] for path in untested})

    def _is_met(self, case: Case, entry: Entry | None) -> bool:
        if entry is None:
            return self.changed_files is not None and not self._has_changed(case.file)
        if not entry.passed or entry.ended < self.not_before:
            return False
        if self.only_packages:
            return entry.package == self.fingerprints.of_package(case.file)
        return entry.checkout == self.fingerprints.of_checkout(case.file)

    def _has_changed(self, file: str) -> bool:
        area = area_of(file.removeprefix("tests/"))
        assert area and self.changed_files is not None
        return any(path == file or belongs_to(area, path) for path in self.changed_files)
