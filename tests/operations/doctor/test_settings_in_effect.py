"""On a real cluster, the commands name each configured setting that is not in effect.

The agent also logs each manual change that it undoes.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import psycopg
import pytest
import yaml
from click.testing import CliRunner, Result

from pgregent.cli.patroni_names.patronictl import command
from pgregent.member.config.dynamic import DYNAMIC_HBA
from pgregent.operations.client.dynamic_config import find_unapplied
from pgregent.operations.client.target import find_target
from tests.operations.doctor.conditions import altered, edited, expect, run
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("root")
REJECT = "host all former all reject"


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Cluster]:
    with Cluster(bin_dir) as found:
        found.wait_healthy()
        yield found


def warnings(cluster: Cluster, *arguments: str, code: int = 0) -> list[str]:
    done = cluster.cli(*arguments, "--force")
    assert done.code == code, done.message
    return done.err.splitlines()


def edit(cluster: Cluster, *options: str, code: int = 0) -> list[str]:
    return warnings(cluster, "edit-config", *options, code=code)


def has(lines: list[str], *words: str) -> bool:
    """Only whole words count: a temporary directory's name can contain a member's."""
    patterns = [rf"\b{re.escape(word)}\b" for word in words]
    return any(all(re.search(pattern, line) for pattern in patterns) for line in lines)


def log_of(cluster: Cluster, name: str) -> list[str]:
    return (cluster.dir / "nodes" / name / "log/agent.log").read_text().splitlines()


def test_a_pg_hba_line_is_in_effect_when_the_command_ends(cluster: Cluster) -> None:
    run(cluster, cluster.wait_healthy(), "CREATE ROLE former LOGIN PASSWORD 'three'")
    assert not edit(cluster, "--add-hba", REJECT)
    for name in cluster.members:
        with pytest.raises(psycopg.OperationalError, match="rejects"):
            psycopg.connect(cluster.superuser(name), user="former", password="three")
    with edited(cluster, "n2", lambda file: file["postgresql"]["pg_hba"].remove(DYNAMIC_HBA)):
        assert has(edit(cluster, "--add-hba", REJECT, code=1), "n2", "pg_hba")
    edit(cluster, "--add-hba", "host all all 192.0.2.0/99 reject", code=2)
    edit(cluster, "--add-hba", "host all all all reject", code=2)
    assert not edit(cluster, "--remove-hba", REJECT)
    edit(cluster, "--remove-hba", REJECT, code=2)
    psycopg.connect(cluster.superuser("n1"), user="former", password="three").close()


def test_overrides_and_delays_are_named(cluster: Cluster) -> None:
    def own_value(file: Any) -> None:
        file["postgresql"]["parameters"]["work_mem"] = "6MB"

    (foreign := cluster.members["n1"].data_dir / "base/notes").touch(0o600)
    with altered(cluster, "n2", work_mem="5MB"), edited(cluster, "n3", own_value):
        found = edit(cluster, "-p", "work_mem=9MB", "-p", "max_files_per_process=900", "-pport=1")
        assert has(found, "n2", "ALTER SYSTEM RESET work_mem") and has(found, "n3", "work_mem")
        assert has(found, "n1, n2, n3", "max_files_per_process") and has(found, "port")
        assert len(found) == 4
        assert has(warnings(cluster, "reload", "n2"), "n2", "work_mem")
        expect(
            cluster,
            ("setting_overridden", "n2", "work_mem"),
            ("setting_local", "n3", "work_mem"),
            ("file_unreadable", "n1", str(foreign)),
            probe=True,
        )
        assert not edit(cluster, "-p", "max_files_per_process=null", "-p", "port=null")
    foreign.unlink()


def test_a_member_that_rejects_a_change_is_named_in_a_paused_cluster(cluster: Cluster) -> None:
    assert not edit(cluster, "-s", "pause=true")
    base = cluster.members["n3"].data_dir / "postgresql.base.conf"
    before = base.read_text()
    base.write_text(f"{before}no_such_parameter = 1\n")
    found = edit(cluster, "-p", "work_mem=7MB")
    assert has(found, "n3", "no_such_parameter") and not has(found, "n2")
    base.write_text(before)
    assert not edit(cluster, "-s", "pause=null")


def test_a_password_that_only_one_member_has_is_named(cluster: Cluster) -> None:
    def change(file: Any) -> None:
        file["postgresql"]["authentication"]["superuser"]["password"] = "another"

    with edited(cluster, "n2", change):
        assert has(warnings(cluster, "reload", "n2"), "n2", "password")


def test_keys_without_effect_are_named(cluster: Cluster) -> None:
    def change(file: Any) -> None:
        file["postgresql"] |= {"pg_hba_primary": [REJECT], "pg_hosts": ["* a.crt a.key"]}

    with edited(cluster, "n2", change):
        wanted = (
            ("setting_unsupported", "n2", "pg_hba_primary"),
            ("setting_local", "n2", "pg_hosts"),
        )
        expect(cluster, *wanted, probe=True)
        assert not (cluster.members["n2"].data_dir / "pg_hosts.conf").exists()
    assert not warnings(cluster, "reload", "n2")
    assert has(edit(cluster, "-s", "postgresql.pg_hba_replica=[a]", code=2), "pg_hba_replica")


def test_a_member_that_cannot_be_asked_is_named(cluster: Cluster) -> None:
    without_login = replace(find_target(str(cluster.dir), None), has_secret=False, login=dict)
    found = find_unapplied(without_login, {"n1": True, "n2": False}, dynamic=True)
    assert [one.kind for one in found] == ["not_checked"] * 2


def test_the_agent_logs_what_it_undoes(cluster: Cluster) -> None:
    primary = cluster.wait_healthy()
    assert not any(has(log_of(cluster, name), "manual changes") for name in cluster.members)
    run(cluster, primary, "SELECT pg_create_physical_replication_slot('barman')")
    data, edits = cluster.members[primary].data_dir, {"pg_hba": REJECT, "postgresql": "jit = off"}
    for name, line in edits.items():
        with (data / f"{name}.conf").open("a") as file:
            file.write(f"{line}\n")
    warnings(cluster, "reload", primary)
    for name, line in edits.items():
        copy = Path(f"{data}.pgregent/{name}.conf.edited")
        assert line in copy.read_text() and has(log_of(cluster, primary), copy.name, "edit-config")
    edit(cluster, "--pg", "max_slot_wal_keep_size=-1")
    until("the slot's message", lambda: has(log_of(cluster, primary), "barman", "ignore_slots"))
    edit(cluster, "--pg", "max_slot_wal_keep_size=1GB")
    assert not edit(cluster, "--set", "slots.barman.type=physical")
    kept = "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'barman'"
    for name in cluster.members:
        cluster.wait_sql(name, kept, [(1,)])


def test_a_change_of_the_mode_is_checked(cluster: Cluster) -> None:
    with edited(cluster, "n2", lambda file: file["pgregent"].update(suspect_after=5, lease=10)):
        found = edit(cluster, "-s", "synchronous_mode=off", "-s", "ttl=300")
        assert has(found, "n2", "failover_timeout")
        edit(cluster, "-s", "synchronous_mode=quorum")


def test_patronictl_checks_without_the_clusters_secret(cluster: Cluster) -> None:
    file = cluster.dir / "nodes/n2/agent.yml"
    own = yaml.safe_load(before := file.read_text())
    login = {"authentication": own["restapi"]["authentication"]}
    (ctl := cluster.base / "ctl.yml").write_text(
        yaml.safe_dump({"local": own["local"], "ctl": login})
    )

    def patronictl(name: str, *options: str) -> Result:
        return CliRunner().invoke(
            command, ["-c", str(ctl), name, own["scope"], "--force", *options]
        )

    with altered(cluster, "n2", work_mem="5MB"):
        done = patronictl("edit-config", "-p", "work_mem=11MB")
        assert done.exit_code == 0 and has(done.stderr.splitlines(), "n2", "work_mem"), done.output
    file.write_text("scope: [")
    assert patronictl("reload", "n2").exit_code == 1
    file.write_text(before)
    assert patronictl("reload", "n2").exit_code == 0
