"""On a real cluster, `doctor` and a switchover name what differs, and each printed remedy works."""

import asyncio
import json
import re
import shlex
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from pgregent.core import codec
from pgregent.core.errors import Unavailable
from pgregent.member.health.findings import Finding
from pgregent.operations.client.target import find_target, poll_agents_or_fail
from pgregent.operations.comparison.client import warn_of_differences
from pgregent.operations.comparison.equalize import carry_out, make_plan
from pgregent.operations.doctor.examine import examine
from tests.operations.doctor.conditions import altered, configure, expect, run
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import COMMAND, Finished, run_command
from tests.rigs.ports import free_port
from tests.rigs.waiting import LIMIT_S, until

KINDS = ("setting_differs", "access_differs", "tuning_differs")
SECRET = "s3cret-of-the-shop"


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Cluster]:
    with Cluster(bin_dir) as found:
        found.wait_healthy()
        yield found


def pgregent(cluster: Cluster, *arguments: str, typed: str = "") -> Finished:
    """Run a command that selects the cluster by default, as on an installed host."""
    return run_command(*COMMAND, *arguments, typed=typed, PGREGENT_DIR=str(cluster.dir))


def examined(cluster: Cluster, *, probe: bool = False) -> tuple[list[Finding], Any]:
    target = find_target(str(cluster.dir), None)
    return asyncio.run(examine(target.agents, target.key(), None, probe=probe))


def wait_equal(cluster: Cluster) -> None:
    def is_equal() -> bool:
        findings, facts = examined(cluster)
        assert all(one.setup for one in facts.facts.values()), findings
        return not [one for one in findings if one.kind in KINDS]

    until("no member differs", is_equal)


def command_in(finding: Finding) -> str:
    (command,) = re.findall("`(.*?)`", finding.remedy)
    return command


def follow(cluster: Cluster, finding: Finding, typed: str = "y\n") -> Finished:
    """Run the command in a remedy, as it is printed."""
    program, *arguments = shlex.split(command_in(finding))
    assert program == "pgregent"
    return pgregent(cluster, *arguments, typed=typed)


def follow_all(cluster: Cluster, *findings: Finding) -> str:
    """Follow the remedies, after which no member differs. Return what the commands printed."""
    done = [follow(cluster, one) for one in findings]
    printed = "".join(one.message for one in done)
    assert done[-1].code == 0, printed
    wait_equal(cluster)
    return printed


def file_of(cluster: Cluster, name: str) -> Path:
    return cluster.dir / "nodes" / name / "agent.yml"


def edit(cluster: Cluster, name: str, change: Callable[[Any], object]) -> None:
    """Change the section `postgresql` of the member's file, and reload it."""
    file = file_of(cluster, name)
    document = yaml.safe_load(file.read_text())
    change(document["postgresql"])
    file.write_text(yaml.safe_dump(document) + "# The operator's comment.\n")
    done = cluster.cli("reload", "--force", name)
    assert done.code == 0, done.message


def shown(cluster: Cluster, name: str) -> set[str]:
    return {cluster.sql(member, f"SHOW {name}")[0][0] for member in cluster.members}


def test_values_of_the_primary_become_the_clusters(cluster: Cluster) -> None:
    """The agent's own sessions override the first two, and a role's default hides the third."""
    wait_equal(cluster)
    primary, (first, second) = cluster.primary(), cluster.standbys()
    configure(cluster, "--pg", "DateStyle=ISO")
    edit(cluster, primary, lambda own: own["parameters"].update(statement_timeout="600s"))
    run(
        cluster,
        primary,
        "ALTER SYSTEM SET DateStyle = 'iso, dmy'",
        "ALTER SYSTEM SET temp_file_limit = '1GB'",
        "ALTER ROLE postgres SET temp_file_limit = '2GB'",
        "SELECT pg_reload_conf()",
    )
    findings = expect(
        cluster,
        ("setting_differs", first, "'ISO, DMY'"),
        ("setting_differs", second, "statement_timeout is '0', but '10min'"),
        ("setting_differs", first, "temp_file_limit is '-1', but '1GB'"),
    )
    assert {one.severity for one in findings} == {"warning"}

    declined = pgregent(cluster, "switchover", "--candidate", second, typed="n\n")
    assert declined.code == 1
    assert all(word in declined.err for word in ("ISO, DMY", "10min", command_in(findings[0])))
    assert follow(cluster, findings[0], typed="n\n").code == 1
    assert shown(cluster, "DateStyle") == {"ISO, DMY", "ISO, MDY"}

    follow_all(cluster, *findings)
    assert shown(cluster, "DateStyle") == {"ISO, DMY"}
    assert shown(cluster, "statement_timeout") == {"10min"}
    assert "Warning" not in pgregent(cluster, "switchover", typed="n\n").err
    assert "setting_overridden" not in {one.kind for one in examined(cluster, probe=True)[0]}


def test_a_standbys_own_values_are_removed(cluster: Cluster) -> None:
    first, second = cluster.standbys()
    before = shown(cluster, "TimeZone"), shown(cluster, "work_mem")
    own = {"TimeZone": "Asia/Tokyo", "work_mem": "7MB", "shop.mode": "test"}
    edit(cluster, first, lambda section: section["parameters"].update(own))
    run(cluster, second, "ALTER SYSTEM SET lock_timeout = 5000", "SELECT pg_reload_conf()")
    findings = expect(
        cluster,
        ("setting_differs", first, "timezone"),
        ("setting_differs", first, "shop.mode is set"),
        ("tuning_differs", first, "work_mem is '7MB'"),
        ("setting_differs", second, "lock_timeout is '5s'"),
    )
    elsewhere = pgregent(cluster, "equalize", "lock_timeout", "--force")
    assert (elsewhere.code, command_in(findings[-1]) in elsewhere.err) == (1, True)
    status = file_of(cluster, first).stat()
    follow_all(cluster, *findings)
    assert (shown(cluster, "TimeZone"), shown(cluster, "work_mem")) == before
    assert shown(cluster, "lock_timeout") == {"0"}
    after = file_of(cluster, first)
    assert "The operator's comment" in after.read_text()
    assert (after.stat().st_uid, after.stat().st_mode) == (status.st_uid, status.st_mode)
    saved = Path(f"{cluster.members[first].data_dir}.pgregent").glob("agent.yml.*")
    assert any("Asia/Tokyo" in file.read_text() for file in saved)


def test_a_secret_reaches_only_the_members_files(cluster: Cluster) -> None:
    primary, standbys = cluster.primary(), cluster.standbys()
    edit(cluster, primary, lambda own: own["parameters"].update({"shop.signing": SECRET}))
    edit(cluster, standbys[0], lambda own: own["parameters"].update({"shop.signing": "older"}))
    findings = expect(cluster, *(("setting_differs", name, "shop.signing") for name in standbys))
    with urllib.request.urlopen(
        f"{cluster.members[primary].api_url}/pgregent/doctor", timeout=LIMIT_S
    ) as answer:
        printed = json.dumps(json.load(answer)) + repr(findings)
    printed += b"".join(map(codec.encode, examined(cluster)[1].facts.values())).decode()

    file = file_of(cluster, standbys[0])
    file.chmod(0o644)
    assert (follow(cluster, findings[0]).code, SECRET in file.read_text()) == (2, False)
    file.chmod(0o600)

    printed += follow_all(cluster, *findings) + cluster.cli("show-config").out
    assert shown(cluster, "shop.signing") == {SECRET}
    logs = list(cluster.dir.glob("nodes/*/log/agent.log"))
    assert logs
    assert SECRET not in printed + "".join(log.read_text() for log in logs)


def test_a_parameter_that_needs_a_restart(cluster: Cluster) -> None:
    name = cluster.standbys()[0]
    edit(cluster, name, lambda own: own["parameters"].update(max_logical_replication_workers=1))
    assert cluster.cli("restart", "--pending", "--force").code == 0
    (finding,) = expect(cluster, ("setting_differs", name, "max_logical_replication_workers"))
    done = follow(cluster, finding)
    assert (done.code, "pgregent restart --pending" in done.err) == (1, True)
    assert cluster.cli("restart", "--pending", "--force").code == 0
    wait_equal(cluster)
    assert shown(cluster, "max_logical_replication_workers") == {"4"}


def test_equal_values_in_other_spellings_are_no_difference(cluster: Cluster) -> None:
    first, second = cluster.standbys()
    spelled = {"array_nulls": "true", "bytea_output": "HEX", "extra_float_digits": "+1"}
    with (
        altered(cluster, first, **spelled, work_mem="4096", log_directory="elsewhere"),
        altered(cluster, second, lock_timeout="1s"),
    ):
        # Once this difference shows, the agents have reported the other values too.
        expect(cluster, ("setting_differs", second, "lock_timeout"))
        assert {one.member for one in examined(cluster)[0] if one.kind in KINDS} == {second}
    wait_equal(cluster)


def test_a_command_without_the_key_warns_too(
    cluster: Cluster, capsys: pytest.CaptureFixture[str]
) -> None:
    name = cluster.standbys()[0]
    member = find_target(None, str(file_of(cluster, name)))
    target = replace(member, has_secret=False, key=lambda: b"unknown")
    with altered(cluster, name, lock_timeout="1s"):
        expect(cluster, ("setting_differs", name, "lock_timeout"))
        warn_of_differences(target, poll_agents_or_fail(target))
    assert "lock_timeout is '1s'" in capsys.readouterr().err
    wait_equal(cluster)


def test_files_that_the_agent_rejects_are_put_back(cluster: Cluster) -> None:
    """Somebody has edited the file without a reload, in a way that would lock out its agent."""
    name = cluster.standbys()[0]
    edit(cluster, name, lambda own: own["parameters"].update(lock_timeout="1s"))
    (finding,) = expect(cluster, ("setting_differs", name, "lock_timeout"))
    file = file_of(cluster, name)
    valid = file.read_text()
    broken = valid.replace("  pg_hba:\n", "  pg_hba:\n  - host all all all reject\n")
    file.write_text(broken)
    assert (follow(cluster, finding).code, file.read_text()) == (2, broken)
    file.write_text(valid)
    follow_all(cluster, finding)


def test_alter_system_is_left_to_the_server(cluster: Cluster) -> None:
    """Another session changes the same file after the command has read it."""
    name = cluster.standbys()[0]
    run(cluster, name, "ALTER SYSTEM SET lock_timeout = '1s'", "SELECT pg_reload_conf()")
    expect(cluster, ("setting_differs", name, "lock_timeout"))
    target = find_target(None, str(file_of(cluster, name)))
    plan = make_plan(target, ["lock_timeout"])
    with altered(cluster, name, work_mem="9MB"):
        carry_out(target, plan)
        assert cluster.sql(name, "SHOW work_mem") == [("9MB",)]
        assert shown(cluster, "lock_timeout") == {"0"}
    wait_equal(cluster)


def test_an_agent_that_does_not_answer_the_reload(cluster: Cluster) -> None:
    name = cluster.standbys()[0]
    edit(cluster, name, lambda own: own["parameters"].update(lock_timeout="1s"))
    expect(cluster, ("setting_differs", name, "lock_timeout"))
    file = file_of(cluster, name)
    target = find_target(None, str(file))
    plan = make_plan(target, ["lock_timeout"])
    silent = replace(target, agents={**target.agents, name: ("127.0.0.1", free_port())})
    with pytest.raises(Unavailable, match=re.escape(f"{file} stays changed")):
        carry_out(silent, plan)
    assert cluster.cli("reload", "--force", name).code == 0
    wait_equal(cluster)


def test_an_unknown_name_changes_nothing(cluster: Cluster) -> None:
    done = pgregent(cluster, "equalize", "datestile", "--force")
    assert (done.code, "datestyle" in done.err) == (2, True)


def rules(cluster: Cluster, name: str) -> list[tuple[Any, ...]]:
    columns = "type, database, user_name, address, auth_method, options"
    return cluster.sql(name, f"SELECT {columns} FROM pg_hba_file_rules")


def test_a_line_that_was_added_on_the_primary_is_added_for_all(cluster: Cluster) -> None:
    primary, standbys = cluster.primary(), cluster.standbys()
    with (cluster.members[primary].data_dir / "pg_hba.conf").open("a") as file:
        file.write("host shop  clerk 192.0.2.0/24 scram-sha-256  # By hand.\n")
    first, second = expect(cluster, *(("access_differs", name, "clerk") for name in standbys))
    assert first.remedy == second.remedy
    follow_all(cluster, first)
    assert all("clerk" in str(rules(cluster, name)) for name in cluster.members)


def test_access_rules_in_the_members_files(cluster: Cluster) -> None:
    primary, standbys = cluster.primary(), cluster.standbys()
    (cluster.members[primary].data_dir / "buyers").write_text("anna, ben\n")
    ldap = f'ldap ldapserver=127.0.0.1 ldapbasedn="dc=a,dc=b" ldapbindpasswd="{SECRET}"'
    edit(
        cluster, primary, lambda own: own["pg_hba"].append(f"host all @buyers 192.0.2.7/32 {ldap}")
    )
    for_agent = "host replication replicator 127.0.0.1/32 md5"
    extra = [for_agent, "host all all 198.51.100.0/24 trust"]
    edit(cluster, standbys[0], lambda own: own["pg_hba"].extend(extra))
    findings = expect(cluster, *(("access_differs", name, "anna,ben") for name in standbys))
    printed = repr(findings) + follow_all(cluster, *findings) + cluster.cli("show-config").out
    assert SECRET not in printed
    assert rules(cluster, standbys[1]) == rules(cluster, primary)
    kept, *others = rules(cluster, standbys[0])
    assert (kept[1], kept[4], others) == (["replication"], "md5", rules(cluster, primary))


def test_a_file_of_options_that_a_dynamic_line_names(cluster: Cluster) -> None:
    """A converted server has such files. No line in the member's file can stand in for one."""
    odd = cluster.standbys()[0]

    def write_options(name: str, password: str) -> None:
        (cluster.members[name].data_dir / "options").write_text(
            f"ldapserver=127.0.0.1 ldapbasedn=a ldapbindpasswd={password}\n"
        )

    for name in cluster.members:
        write_options(name, "older" if name == odd else SECRET)
    configure(cluster, "--add-hba", "host all clerk 192.0.2.8/32 ldap @options")
    (finding,) = expect(cluster, ("access_differs", odd, "192.0.2.8"))
    before = file_of(cluster, odd).read_text()
    done = follow(cluster, finding)
    assert SECRET not in repr(finding) + done.message
    assert (done.code, file_of(cluster, odd).read_text()) == (2, before)
    write_options(odd, SECRET)
    wait_equal(cluster)


def test_a_standby_that_is_never_promoted_may_differ(cluster: Cluster) -> None:
    first, second = cluster.standbys()
    file = file_of(cluster, first)
    before = file.read_text()
    file.write_text(yaml.safe_dump(yaml.safe_load(before) | {"tags": {"failover_priority": 0}}))
    assert cluster.cli("reload", "--force", first).code == 0
    with altered(cluster, first, lock_timeout="1s"), altered(cluster, second, lock_timeout="2s"):
        expect(cluster, ("setting_differs", second, "lock_timeout"))
        assert {one.member for one in examined(cluster)[0] if one.kind in KINDS} == {second}
        warned = pgregent(cluster, "switchover", typed="n\n").err
        assert ("'1s'" in warned, "'2s'" in warned) == (False, True)
    file.write_text(before)
    assert cluster.cli("reload", "--force", first).code == 0
    wait_equal(cluster)


def test_a_file_that_the_operator_manages(cluster: Cluster) -> None:
    primary, standbys = cluster.primary(), cluster.standbys()
    (cluster.members[primary].data_dir / "pg_ident.conf").write_text("staff root postgres\n")
    findings = expect(cluster, *(("access_differs", name, "staff root") for name in standbys))
    follow_all(cluster, *findings)
    for name in standbys:
        assert cluster.sql(name, "SELECT map_name FROM pg_ident_file_mappings") == [("staff",)]
        assert "pg_ident" not in file_of(cluster, name).read_text()


def test_the_members_stay_equal_through_a_switchover(cluster: Cluster) -> None:
    done = cluster.cli("switchover", "--force")
    assert (done.code, done.err) == (0, "")
    cluster.wait_healthy()
    wait_equal(cluster)
