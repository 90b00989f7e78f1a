"""Tests on a real disk which of a table's blocks the members have in their page caches."""

import json
import os
from collections.abc import Generator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from pgregent.member.warmup.cache import block_map
from pgregent.member.warmup.cache.decisions import Heat
from pgregent.member.warmup.cache.page_cache import BLOCK, cached_blocks, opened
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import own
from tests.rigs.places import DISK
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(15)

NEVER = 86400
_TABLE = """
CREATE TABLE {} WITH (fillfactor = 10, autovacuum_enabled = off) {} AS
SELECT repeat('x', 1000) FROM generate_series(1, {})
"""


class Cached(ConfiguredCluster):
    def create(self, table: str, pages: int, where: str = "") -> None:
        """Create a table that is in no page cache."""
        self.sql("n1", _TABLE.format(table, where, pages))
        self.sql("n1", f"VACUUM FREEZE {table}")
        self.sql("n1", "CHECKPOINT")
        [(end,)] = self.sql("n1", "SELECT pg_current_wal_lsn()")
        for name in self.standbys():
            self.wait_sql(name, f"SELECT pg_last_wal_replay_lsn() >= '{end}'", [(True,)])
            self.sql(name, "CHECKPOINT")
        for name in self.names:
            evict(self.file_of(name, table))

    def file_of(self, name: str, table: str) -> Path:
        [(path,)] = self.sql(name, f"SELECT pg_relation_filepath('{table}')")
        return self.members[name].data_dir / path

    def share(self, name: str, table: str) -> float:
        with opened(self.file_of(name, table)) as descriptor:
            count = os.fstat(descriptor).st_size // BLOCK
            return cached_blocks(descriptor, count).bit_count() / count

    def set_warmup(self, **settings: object) -> None:
        changes = (f"--set=warmup.{key}={value}" for key, value in settings.items())
        assert self.cli("edit-config", "--force", *changes).code == 0

    def findings(self) -> set[tuple[str, str]]:
        report = json.loads(self.cli("doctor", "--format=json").out)
        return {(one["kind"], one["member"]) for one in report["findings"]}


def evict(file: Path) -> None:
    with opened(file) as descriptor:
        os.fsync(descriptor)
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)


def has_lasting_blocks(saved: Path, table: Path) -> bool:
    with block_map.reading(saved) as file:
        lasting = (one for one in block_map.records(file) if one.heat == Heat.LASTING)
        return any(table.match(one.name) for one in lasting)


@contextmanager
def reading(bin_dir: Path, members: int = 2, **warmup: object) -> Generator[Cached]:
    """Yield a cluster whose primary has read the table `hot`, but not `cold`."""
    dynamic = {
        "synchronous_mode": "quorum",
        "postgresql": {"parameters": {"shared_buffers": "8MB"}},
        "warmup": {"cache": False},
    }
    names = ("n1", "n2", "n3")[:members]
    with Cached(bin_dir, names, dynamic, {"n3": {"nofailover": True}}, parent=DISK) as cluster:
        cluster.start("n1").wait_passing("/primary", "n1")
        for name in names[1:]:
            cluster.start(name)
        cluster.wait_healthy()
        cluster.create("hot", 3000)
        cluster.create("cold", 3000)
        cluster.sql("n1", "SELECT count(*) FROM hot")
        cluster.set_warmup(**{"cache": True, **warmup})
        until("a candidate", lambda: members == 1 or cluster.can_fail_over("n1"))
        yield cluster


def test_a_switchover_waits_for_a_warm_candidate(bin_dir: Path) -> None:
    with reading(bin_dir, interval=NEVER, max_rate=15) as cluster:
        assert cluster.share("n2", "hot") == 0
        done = cluster.cli("switchover", "--force")
        assert done.code == 0 and " MB" in done.out, done.message
        assert cluster.share("n2", "hot") > 0.9 and cluster.share("n2", "cold") < 0.1

        cluster.wait_healthy()
        until("a candidate", lambda: cluster.can_fail_over("n2"))
        cluster.set_warmup(max_rate=100)
        cluster.sql("n2", "SELECT count(*) FROM cold")
        assert cluster.post("n1", "/switchover", {"leader": "n2"})[0] == 200
        assert cluster.share("n1", "cold") > 0.6


@pytest.mark.parametrize(
    ("command", "settings"),
    [
        ("switchover --skip-warmup", {}),
        ("failover --candidate=n2", {}),
        ("switchover", {"wait": 1}),
        ("switchover", {"cache": False}),
    ],
    ids=["skipped", "failover", "bounded", "off"],
)
def test_a_cold_candidate_can_take_over(bin_dir: Path, command: str, settings: dict) -> None:
    with reading(bin_dir, interval=NEVER, max_rate=1, **settings) as cluster:
        assert cluster.cli(*command.split(), "--force").code == 0
        assert cluster.primary() == "n2" and cluster.share("n2", "hot") < 0.9


@pytest.mark.postgresql(16)
def test_a_scheduled_switchover_warms_its_candidate_beforehand(bin_dir: Path) -> None:
    with reading(bin_dir, interval=NEVER, wait=3600) as cluster:
        at = (datetime.now(UTC) + timedelta(minutes=30)).isoformat()
        assert cluster.cli("switchover", "--force", f"--scheduled={at}").code == 0
        until("n2 is warm", lambda: cluster.share("n2", "hot") > 0.9)
        assert cluster.primary() == "n1"


def test_a_possible_successor_stays_warm_also_after_a_reboot(bin_dir: Path) -> None:
    with reading(bin_dir, 3, interval=0.5) as cluster:
        until("n2 is warm", lambda: cluster.share("n2", "hot") > 0.9)
        file = cluster.file_of("n2", "hot")
        cluster.stop("n2")
        evict(file)
        saved = cluster.base / "n2/data.pgregent/cached-blocks"
        saved.with_suffix(".new").write_text("left by a power cut")
        written_at = saved.stat().st_mtime_ns
        saved.write_bytes(bytes(100))
        os.utime(saved, ns=(written_at, written_at))
        cluster.start("n2").wait_healthy()
        until("n2 is warm again", lambda: cluster.share("n2", "hot") > 0.9)
        assert max(cluster.share("n2", "cold"), cluster.share("n3", "hot")) < 0.1


def test_a_rebooted_primary_reads_what_only_shared_buffers_had(bin_dir: Path) -> None:
    with reading(bin_dir, 1, cache=False) as cluster:
        (place := cluster.base / "n1/space").mkdir()
        own(place)
        cluster.sql("n1", f"CREATE TABLESPACE space LOCATION '{place}'")
        cluster.create("lookup", 2000, "TABLESPACE space")
        cluster.set_warmup(cache=True, interval=0.5)
        until("a note", lambda: ("cache_cold", "n1") in cluster.findings())
        cluster.set_warmup(cache=False)
        until("the warmup is off", lambda: ("cache_cold", "n1") not in cluster.findings())
        cluster.sql("n1", "CREATE EXTENSION pg_buffercache")
        for _ in range(10):
            cluster.sql("n1", "SELECT count(*) FROM lookup WHERE ctid < '(200,0)'")
        evict(file := cluster.file_of("n1", "lookup"))
        hot = cluster.file_of("n1", "hot")
        cluster.set_warmup(cache=True, interval=0.5)
        saved = cluster.base / "n1/data.pgregent/cached-blocks"
        until("two surveys", lambda: has_lasting_blocks(saved, hot))
        assert cluster.share("n1", "lookup") < 0.01
        assert ("cache_cold", "n1") not in cluster.findings()
        cluster.stop("n1")
        evict(file)
        evict(hot)
        cluster.start().wait_passing("/primary")
        until("n1 is warm", lambda: cluster.share("n1", "hot") > 0.9)
        assert cluster.share("n1", "lookup") == pytest.approx(0.1, 0.05)


def test_a_lasting_failure_is_reported_and_delays_no_switchover(bin_dir: Path) -> None:
    with reading(bin_dir, cache=False) as cluster:
        (obstacle := cluster.base / "n2/data.pgregent/cached-blocks.new").mkdir()
        cluster.set_warmup(cache=True, interval=0.5, wait=NEVER)
        until("a finding", lambda: ("warmup_failing", "n2") in cluster.findings())
        assert cluster.cli("switchover", "--force").code == 0
        obstacle.rmdir()
        until("no finding", lambda: ("warmup_failing", "n2") not in cluster.findings())


def test_loading_waits_for_a_lagging_replay(bin_dir: Path) -> None:
    with reading(bin_dir, cache=False) as cluster:
        cluster.sql("n2", "ALTER SYSTEM SET recovery_min_apply_delay = '1h'")
        cluster.sql("n2", "SELECT pg_reload_conf()")
        cluster.wait_sql("n2", "SHOW recovery_min_apply_delay", [("1h",)])
        for _ in range(9):
            cluster.sql("n1", "SELECT pg_logical_emit_message(true, '', repeat('x', 10000000))")
        cluster.set_warmup(cache=True, interval=0.5)
        until("a note", lambda: ("cache_cold", "n2") in cluster.findings())
        assert cluster.share("n2", "hot") < 0.5
        cluster.sql("n2", "ALTER SYSTEM RESET recovery_min_apply_delay")
        cluster.sql("n2", "SELECT pg_reload_conf()")
        until("n2 is warm", lambda: cluster.share("n2", "hot") > 0.9)
