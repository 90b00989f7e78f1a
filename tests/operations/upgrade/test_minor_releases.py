"""Real members whose minor releases store composite values differently."""

import shutil

import pytest

from tests.rigs.cluster.upgrades import UpgradeCluster
from tests.rigs.postgresql import current, pinned_debian
from tests.rigs.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.needs("postgresql-15", "current")]

TOO_OLD = "postgres_too_old"


def test_no_planned_step_returns_to_the_older_release() -> None:
    old, new = pinned_debian.bin_dir(), current.bin_dir(15)
    with UpgradeCluster(old) as cluster:
        cluster.start("a").wait_passing("/primary")
        installed = shutil.copytree(new.parents[3], cluster.base / "usr", symlinks=True)
        installed /= new.relative_to(new.parents[3])
        cluster.postgresql = of_b = {"bin_dir": str(installed)}
        cluster.start("b")
        cluster.postgresql = {}
        cluster.start("c").wait_healthy()

        def run(*command: str) -> tuple[int, str]:
            done = cluster.cli(*command, "--force", timeout=300)
            return done.code, done.message

        def succeed(*command: str) -> None:
            code, said = run(*command)
            assert code == 0, said

        switch_to = ("switchover", "--skip-warmup", "--candidate")
        succeed(*switch_to, "b")
        cluster.wait_healthy()
        cluster.sql("b", "CREATE TYPE price AS (amount int); CREATE TABLE orders (total price)")
        for code, said in (run(*switch_to, "a"), run("upgrade", "--to", str(old))):
            assert code == 2 and "15.20" in said, said

        cluster.stop("b")
        until("the standbys wait", lambda: cluster.status("a")["state_code"] == TOO_OLD)
        cluster.postgresql = of_b
        cluster.restart_agent("b")
        assert cluster.wait_healthy() == "b"

        (installed / "postgres").unlink()
        shutil.copy(old / "postgres", installed)
        code, said = run("restart", "b")
        assert code == 2 and TOO_OLD in said, said

        succeed("upgrade", "--to", str(new))
        primary = cluster.wait_healthy()
        assert primary != "b"
        cluster.sql(primary, "INSERT INTO orders VALUES (ROW(20))")
        assert cluster.sql(primary, "SELECT (total).amount FROM orders") == [(20,)]
