"""The results of `pgregent backup test`. The agents send them to each other, and each saves them
in its state directory, so that a test does not have to write to the repository."""

from collections.abc import Iterable

from pgregent.common.utilities import state_files
from pgregent.operations.backups.messages import BackupTest, BackupTests
from pgregent.postgres.instance import Directories

_FILE = "backup-tests.json"


def load_tests(dirs: Directories, system_id: str) -> BackupTests:
    """Return what this member knows of the cluster's tests. Blocks."""
    found = state_files.load(dirs.state_dir / _FILE, BackupTests) or BackupTests()
    return _newest((found.last, found.last_success), system_id)


def add_tests(dirs: Directories, system_id: str, new: BackupTests) -> BackupTests:
    """Save those of `new` that are newer than the saved ones, and return the result. Blocks."""
    old = load_tests(dirs, system_id)
    merged = _newest((old.last, old.last_success, new.last, new.last_success), system_id)
    if merged != old:
        state_files.save(dirs.state_dir / _FILE, merged)
    return merged


def _newest(tests: Iterable[BackupTest | None], system_id: str) -> BackupTests:
    own = [test for test in tests if test is not None and test.system_id == system_id]
    own.sort(key=lambda test: test.finished_at, reverse=True)
    return BackupTests(
        last=next(iter(own), None), last_success=next((t for t in own if not t.failure), None)
    )
