"""Tests real members without data, whose configuration names a file in the data directory."""

import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from pgregent.cli.config.check import check_file
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.plain import own
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(15)

OWN = ["host all all all scram-sha-256", "host replication all all scram-sha-256"]
LINES = ["host all staff 192.0.2.99/32 ldap @pg_hba.secret-1.conf", *OWN]
OPTIONS = "SELECT 'ldapbindpasswd=hush' = ANY(options) FROM pg_hba_file_rules WHERE options <> '{}'"


@pytest.fixture
def first(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    """The member b runs, with what the conversion makes of a line that has a secret."""
    with ConfiguredCluster(bin_dir, ("a", "b")) as cluster:
        cluster.start("b").wait_passing("/primary", "b")
        file = cluster.base / "b/data/pg_hba.secret-1.conf"
        file.write_text("ldapserver=localhost ldapbasedn=a ldapbindpasswd=hush\n")
        own(file)
        assert cluster.patch("b", "/config", {"postgresql": {"pg_hba": LINES}}) == 200
        cluster.wait_sql("b", OPTIONS, [(True,)])
        yield cluster


def test_a_second_site_clones_the_file(first: ConfiguredCluster, bin_dir: Path) -> None:
    follows = {"host": HOST, "port": first.ports["b"]}
    dynamic = {"standby_cluster": follows, "postgresql": {"pg_hba": LINES}}
    with ConfiguredCluster(bin_dir, ("c", "d"), dynamic) as second:
        second.write_file("c")
        assert not check_file(str(second.file("c")), {}).errors
        second.start().wait_passing("/health", "c", "d")
        for name in second.names:
            second.wait_sql(name, OPTIONS, [(True,)])


def test_a_new_cluster_gets_the_file_from_a_backup(
    first: ConfiguredCluster, bin_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first.stop("b")
    script = first.base / "restore"
    script.write_text(f'#!/bin/sh\ncp -a {first.base}/b/data/. "${{2#--datadir=}}"\n')
    script.chmod(0o755)
    method = {"method": "copy", "copy": {"command": str(script)}}
    bootstrap = {"dcs": {"synchronous_mode": False, "postgresql": {"pg_hba": LINES}}, **method}
    with ConfiguredCluster(bin_dir, ("c",)) as new:
        monkeypatch.setattr(new, "write_file", partial(new.write_file, bootstrap=bootstrap))
        new.start().wait_passing("/primary")
        new.wait_sql("c", OPTIONS, [(True,)])


def test_an_added_or_emptied_member_clones_the_file(first: ConfiguredCluster) -> None:
    first.postgresql = {"pg_hba": LINES}
    first.start("a").wait_passing("/replica", "a")
    first.stop("a")
    shutil.rmtree(first.base / "a/data")
    assert not check_file(str(first.file("a")), {}).errors
    first.start("a").wait_passing("/replica", "a")
    first.wait_sql("a", OPTIONS, [(True,)])
    assert "would not start" not in (first.base / "a/agent.log").read_text()


def test_the_configuration_changes_while_a_member_has_no_data(first: ConfiguredCluster) -> None:
    first.postgresql = {"create_replica_methods": ["fails"], "fails": {"command": "false"}}
    first.start("a")
    until("its agent answers", lambda: first.get("a", "/config")[0] == 200)
    assert first.patch("a", "/config", {"postgresql": {"parameters": {"work_mem": "5MB"}}}) == 200
    first.wait_sql("b", "SHOW work_mem", [("5MB",)])
    typo = {"postgresql": {"pg_hba": [*LINES, "host all @typo all md5"]}}
    assert first.patch("a", "/config", typo) == 422
    assert not (first.base / "a/data/PG_VERSION").exists()


def test_no_cluster_is_created_without_the_file(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, ("a",), {"postgresql": {"pg_hba": LINES}}) as cluster:
        cluster.start()
        log = cluster.base / "a/agent.log"
        until("the agent refuses", lambda: "[would_not_start]" in log.read_text())
        assert check_file(str(cluster.file("a")), {}).errors
        assert not (cluster.base / "a/data").exists()
