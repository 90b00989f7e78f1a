"""Helpers that test_collations.py shares with other tests."""

import asyncio
import subprocess

import psycopg

from pgregent.operations.client.target import find_target
from pgregent.operations.doctor.examine import examine
from tests.rigs.cluster.command import Finished
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.waiting import LIMIT_S, until

ACCEPT = "--accept-collation-change"


def run(cluster: ConfiguredCluster, database: str, *statements: str) -> None:
    with psycopg.connect(cluster.dsn, dbname=database, autocommit=True) as conn:
        for statement in statements:
            conn.execute(statement.encode())


def run_script(cluster: ConfiguredCluster, script: str) -> None:
    psql = [cluster.bin_dir / "psql", "--no-psqlrc", "--file=-", cluster.dsn]
    subprocess.run(psql, input=script, text=True, check=True, timeout=LIMIT_S)


def script_of(done: Finished) -> str:
    return "\n".join(line for line in done.out.splitlines() if line.startswith("    "))


def expect(cluster: ConfiguredCluster, members: str, *named: str, not_named: str = "\0") -> None:
    """Wait until doctor warns of collations on exactly these members, and names these objects."""
    target = find_target(None, str(cluster.file("a")))

    def is_reported() -> bool:
        found, seen = asyncio.run(examine(target.agents, target.key(), None))
        assert all(one.databases for one in seen.probes.values() if one.catalog), found
        texts = dict[str | None, str]()
        for one in found:
            if (one.kind, one.severity) == ("collation_mismatch", "warning"):
                texts[one.member] = texts.get(one.member, "") + one.text
        assert set(texts) == set(members), found
        assert all(name in text for name in named for text in texts.values()), texts
        assert not any(not_named in text for text in texts.values()), texts
        return True

    until("doctor's findings", is_reported, every=1, ignoring=(AssertionError,))
