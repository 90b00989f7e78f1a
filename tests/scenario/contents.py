"""Checks the data that a member stores, by reading its rows and with pg_amcheck."""

import re
import subprocess
from pathlib import Path

from tests.rigs.cluster.command import clean_environment
from tests.scenario.consumers import TABLE
from tests.scenario.system import WITHIN_S, System, wait_through_errors

_FILLER = "repeat(md5(key::text), 8)"
SCHEMA = (
    "CREATE EXTENSION amcheck",
    "CREATE TABLE copies (key bigint, filler text) TABLESPACE space",
    "CREATE INDEX ON copies (key) TABLESPACE space",
    "CREATE FUNCTION copy_row() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO"
    f" public.copies SELECT key, {_FILLER} FROM (SELECT NEW.key) k; RETURN NULL; END $$",
    f"CREATE TRIGGER copy_row AFTER INSERT ON {TABLE} FOR EACH ROW EXECUTE FUNCTION copy_row()",
)
"""Each transaction of a writer also stores a row in the tablespace. These rows are wide, so that
their pages are soon full: recovery would hide the damage to a page that is still being written."""
INTACT_KEYS = f"SELECT key FROM {TABLE} JOIN copies USING (key) WHERE filler = {_FILLER}"
"""Selects the keys of the rows that are intact in both tables."""
_COUNTS = f"SELECT (SELECT count(*) FROM {TABLE}), (SELECT count(*) FROM copies)"
_INTERRUPTED = re.compile(
    "conflict with recovery|terminating connection|connection to server|server closed"
)


def stored_keys(system: System, name: str) -> set[int]:
    """Return the keys of a member's intact rows. Both tables must have equally many rows."""
    cluster = system.cluster_of(name)
    ((rows, copies),) = wait_through_errors(
        f"{name} counts its rows", lambda: cluster.sql(name, _COUNTS)
    )
    assert rows == copies, f"{name} has {copies} of {rows} rows in the tablespace"
    found = wait_through_errors(f"{name} reads its rows", lambda: [cluster.sql(name, INTACT_KEYS)])[
        0
    ]
    return {key for (key,) in found}


def amcheck(system: System, name: str, bin_dir: Path, catalogs: bool) -> None:
    """Check a member's tables, and that their indexes have every row."""
    words = [bin_dir / "pg_amcheck", "--heapallindexed", *["--schema=public"] * (not catalogs)]

    def completes() -> bool:
        done = subprocess.run(
            [*words, system.cluster_of(name).superuser(name)],
            env=clean_environment(),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=WITHIN_S,
            check=False,
        )
        is_damaged = done.returncode and not _INTERRUPTED.search(done.stdout)
        assert not is_damaged, f"pg_amcheck on {name}:\n{done.stdout[:2000]}"
        return done.returncode == 0

    wait_through_errors(f"pg_amcheck completes on {name}", completes)
