"""Helpers that test_usable_backups.py shares with other tests."""

import json

from tests.operations.backups.backup_commands_helpers import LONG_S, WithBackups
from tests.rigs.waiting import until

KINDS = ("backup", "repository", "archive_gap", "foreign_timeline")


class Watched(WithBackups):
    def expect(self, *kinds: str) -> str:
        """Wait until these are the warnings about backups, and return their texts."""

        def texts() -> list[str]:
            findings = json.loads(self.cli("doctor", "-f", "json").out)["findings"]
            found = [f for f in findings if f["kind"] != "backup_untested"]
            found = [f for f in found if any(word in f["kind"] for word in KINDS)]
            assert sorted(one["kind"] for one in found) == sorted(kinds), found
            return ["", *(one["text"] for one in found)]

        return " ".join(until(f"{kinds}", texts, timeout=LONG_S, every=2, ignoring=AssertionError))

    def backups(self, key: int) -> list[tuple[str, str]]:
        """Return the type and the flaw of each backup in a repository."""
        found = self.listing()["backups"]
        return [(one["type"], one["unusable"]) for one in found if one["repository"] == key]

    def archive_a_segment(self, primary: str) -> str:
        self.sql(primary, "SELECT pg_create_restore_point('point')")
        [(name,)] = self.sql(primary, "SELECT pg_walfile_name(pg_switch_wal())")
        # Not last_archived_wal: a new primary may archive files of the old timeline afterwards.
        query = f"SELECT name FROM pg_ls_archive_statusdir() WHERE name = '{name}.ready'"
        self.wait_sql(primary, query, [])
        return name
