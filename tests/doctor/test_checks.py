"""Tests the checks of `pgregent doctor` on statuses that are built from states of the core.

It also tests the command's exit codes, and that the manual and the alerts agree with the checks.
"""

import asyncio
import pkgutil
import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import pytest
import yaml
from aiohttp.test_utils import TestServer
from click.testing import CliRunner

from pgregent.agent.authentication import build_access, cluster_key
from pgregent.api.client import Statuses
from pgregent.api.metrics import PROBLEMS
from pgregent.api.server import application
from pgregent.api.shared import Shared
from pgregent.api.status import routes as status_routes
from pgregent.api.status import status
from pgregent.cli.main import main
from pgregent.config.load import check_config
from pgregent.core.reports.finding_kinds import KINDS
from pgregent.core.state import State
from pgregent.core.types.backup_status import BackupStatus
from pgregent.core.types.observation import PgState, Problem
from pgregent.core.types.register import FINISHED, UPGRADED, SyncSet, Upgrade
from pgregent.doctor import checks, endpoints
from pgregent.doctor.checks import backups, maintenance, redundancy, storage
from pgregent.doctor.examine import examine
from pgregent.doctor.facts import Cluster, Facts, OldestId, ServerFacts
from pgregent.doctor.findings import finding
from pgregent.doctor.gather import access_facts
from pgregent.doctor.report import SUBJECTS, build_report, run_checks
from pgregent.ports.health import Disk
from pgregent.ports.keyring import Keyring
from tests.config.test_load import MINIMAL
from tests.doctor.test_host_and_dcs import ROLE
from tests.rigs.api.members import (
    N1,
    N2,
    N3,
    PRIMARY,
    STANDBY,
    node,
    primary,
    record,
    standby,
    with_register,
)
from tests.rigs.ports import free_port
from tests.tools.docs.finding_tables import written_rules

ROOT = Path(__file__).parents[2]
SETTINGS = {"archive_mode": "on", "max_wal_senders": "10", "max_replication_slots": "10"}
SERVER = ServerFacts(
    replay_paused=False,
    settings=SETTINGS,
    warnings={},
    walsenders=2,
    slots=(),
    hba=(),
    unarchived_files=0,
    unarchived_for=0.0,
    discards_wal=False,
    loaded_ago=1.0,
)


def kinds(leader: State, facts: Facts | None = None, **of_n2: Any) -> set[tuple[str, str | None]]:
    """`facts` are n2's. `of_n2` changes its status; None removes a key."""
    states = {"n1": leader, "n2": standby(), "n3": standby(N3)}
    by_node = {n: status(node(s, server_version=lambda: 150013), dict) for n, s in states.items()}
    by_node["n2"] = {k: v for k, v in (by_node["n2"] | of_n2).items() if v is not None}
    known = {"n2": facts} if facts else {}
    cluster = Cluster(by_node["n1"], leader.register, by_node, Statuses(by_node).problems, known)
    return {(one.kind, one.member) for one in run_checks(cluster)}


def test_redundancy() -> None:
    assert not kinds(primary())
    assert ("no_primary", "n1") in kinds(with_register(primary(), electing=True))
    strict = with_register(
        primary(), sync_sets=(SyncSet(primary=N1, k=0, members=(), strict=True),)
    )
    assert {("commits_blocked", "n1"), ("no_candidate", None)} <= kinds(strict)
    state = primary()
    state.peers["n2"].record = record(N2, replace(STANDBY, state=PgState.STOPPED, streaming=False))
    state.peers["n3"].record = record(N3, replace(STANDBY, streaming=False))
    state.server.blocked_since = state.now - 5
    assert kinds(state) == {
        ("postgres_down", "n2"),
        ("not_streaming", "n3"),
        ("commits_blocked", "n1"),
        ("no_candidate", None),
    }


def test_a_primary_that_shares_its_host_with_its_synchronous_standby() -> None:
    state = primary()
    state.peers["n3"].record = replace(record(N3, STANDBY), host="192.0.2.3")
    assert kinds(state) == {("host_critical", "n1"), ("host_critical", "n2")}


def test_a_kept_member_is_not_down_until_the_upgrade_is_finished() -> None:
    state = primary()
    state.peers["n2"].record = record(N2, replace(STANDBY, state=PgState.STOPPED, streaming=False))
    without_n2 = {("commits_blocked", "n1"), ("no_candidate", None)}
    upgrade = Upgrade(
        id=5,
        phase=UPGRADED,
        bin_dir="/new",
        major=18,
        term=3,
        from_term=1,
        round=1,
        old_system_id="1",
        kept="n2",
    )
    found = kinds(with_register(state, upgrade=upgrade), server_version=140020)
    assert found - without_n2 == {("member_kept", "n2"), ("upgrade_unfinished", None)}
    found = kinds(with_register(state, upgrade=replace(upgrade, phase=FINISHED)))
    assert found - without_n2 == {("postgres_down", "n2")}


def test_the_agents_view_of_the_dcs() -> None:
    assert kinds(primary(), dcs={"ok": False, "why": "down"}) == {("dcs_unreachable", "n2")}
    assert kinds(primary(), dcs={"ok": True, "lost": "empty"}) == {("dcs_lost", "n2")}


def test_an_exception_in_a_check_is_a_defect_and_the_other_checks_run() -> None:
    own = status(node(primary()), dict)
    impossible = Disk(directory="/data", size=0, free=-1)
    facts = {"n1": Facts(disks=(impossible,), config_warnings=1)}
    statuses = dict.fromkeys(("n1", "n2", "n3"), own)
    cluster = Cluster(own, None, statuses, {}, facts)
    report = build_report("demo", run_checks(cluster), cluster, ["not_checked"])
    assert report.status == "unknown"
    assert [one.kind for one in report.findings] == ["internal_error", "config_warnings"]
    assert "check_disks" in report.findings[0].text
    assert "ZeroDivisionError" in report.findings[0].text


async def test_an_exception_in_an_agent_is_a_defect() -> None:
    broken = endpoints.routes(b"key", cast(Any, None))
    async with TestServer(application([*status_routes(node(primary()), dict), *broken])) as agent:
        assert agent.port is not None
        found, _ = await examine({"n1": (agent.host, agent.port)}, b"key", None)
    assert ("internal_error", "n1") in {(one.kind, one.member) for one in found}


def test_no_module_of_checks_and_no_kind_is_forgotten() -> None:
    modules = {one.name for one in pkgutil.iter_modules(checks.__path__, f"{checks.__name__}.")}
    assert {module.__name__ for module in SUBJECTS} == modules
    source = "".join(file.read_text() for file in (ROOT / "src/pgregent/doctor").rglob("*.py"))
    assert set(re.findall(r'\bfinding\(\s*"(\w+)"', source)) <= KINDS.keys()


@pytest.mark.parametrize("kind", [*PROBLEMS, "of_a_newer_release"])
def test_each_problem_is_a_finding(kind: str) -> None:
    state = primary()
    state.postgres = replace(PRIMARY, problems=(Problem(kind=kind, text="text"),))
    assert (kind, "n1") in kinds(state)
    assert (kind in KINDS) == (kind in PROBLEMS)


@pytest.mark.parametrize(
    ("age", "severities"), [(10**9, []), (16 * 10**8, ["warning"]), (21 * 10**8, ["critical"])]
)
def test_wraparound(age: int, severities: list[str]) -> None:
    facts = Facts(
        server=replace(
            SERVER, oldest_ids=(OldestId(kind="multixact ID", database="shop", age=age),)
        )
    )
    cluster = Cluster({"primary": "n1"}, None, {}, {}, {"n1": facts, "n2": facts})
    assert [one.severity for one in maintenance.check_wraparound(cluster)] == severities


def test_versions() -> None:
    assert kinds(primary(), version="0.1.0") == {("agent_version_skew", None)}
    assert kinds(primary(), candidates=None) == {("agent_version_skew", "n2")}
    assert kinds(primary(), server_version=150014) == {("postgres_version_skew", None)}
    assert not kinds(primary(), Facts(server=SERVER, installed_version=150013))
    patched = Facts(server=SERVER, installed_version=150014)
    assert kinds(primary(), patched) == {("postgres_outdated", "n2")}


def test_a_public_key_and_an_open_dcs() -> None:
    document = yaml.safe_load(MINIMAL.replace(", password: s3cret-two", ""))
    document = {k: v for k, v in document.items() if k not in ("local", "zookeeper")}
    config, _ = check_config(yaml.safe_dump(document | {"etcd3": {"host": "192.0.2.1:2379"}}))
    assert config is not None
    key = Keyring(cluster_key(config), lambda: None)
    access = access_facts(config, build_access(config, cast(Any, None), key, []))
    expected = {("no_key", "n2"), ("dcs_without_authentication", None)}
    assert kinds(primary(), Facts(access=access)) >= expected


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, None),
        ({"at": 9 * 86400.0}, ("backup_old", None)),
        ({"last_backup": 0.0}, ("no_backup", None)),
        ({"last_backup": None}, ("not_checked", "n2")),
        ({"last_backup": None, "error": "denied"}, ("repository_unreadable", "n2")),
        ({"last_test": 3.0}, ("backup_test_failed", None)),
        ({"last_test": 0.0, "last_successful_test": 0.0}, ("backup_untested", None)),
    ],
)
def test_backups(changes: dict[str, Any], expected: tuple[str, str | None] | None) -> None:
    found = replace(
        BackupStatus(
            at=7 * 86400.0,
            uses_pgbackrest=True,
            last_backup=1.0,
            error="",
            last_archived=1.0,
            last_test=2.0,
            last_successful_test=2.0,
        ),
        **changes,
    )
    assert kinds(primary(), Facts(backups=found)) - kinds(primary()) == {expected} - {None}


def test_a_check_that_could_not_run_is_not_ok() -> None:
    found = [finding(kind, None, "") for kind in ("no_archive", "not_checked", "paused")]
    statuses = [build_report("demo", found[:count], None).status for count in range(4)]
    assert statuses == ["ok", "ok", "unknown", "warning"]


@pytest.mark.parametrize(
    "bad",
    [
        ("--ignore", "pasued"),
        ("--bad",),
        ("-f", "x"),
        ("-d", "x"),
        (),
        ("--ignore", "internal_error"),
    ],
)
def test_exit_codes_without_agents(tmp_path: Path, bad: tuple[str, ...]) -> None:
    roles = {"superuser": ROLE, "replication": ROLE}
    document = {
        "scope": "demo",
        "name": "n1",
        "local": {"path": str(tmp_path / "dcs")},
        "restapi": {"listen": f"127.0.0.1:{free_port()}"},
        "postgresql": {
            "listen": "127.0.0.1:5432",
            "data_dir": str(tmp_path / "data"),
            "authentication": roles,
        },
    }
    (file := tmp_path / "agent.yml").write_text(yaml.safe_dump(document))
    done = CliRunner().invoke(main, ["doctor", "-c", str(file), *bad])
    assert (done.exit_code, "[no_agent]" in done.output) == ((3, False) if bad else (2, True))


def test_the_alerts_have_the_same_thresholds_and_severities() -> None:
    rules = yaml.safe_load(written_rules())["groups"][0]["rules"]
    for rule in rules:
        rule["expr"] = rule["expr"].partition(" unless on (scope) pgregent_finding_ignored")[0]
    alerts = {rule["alert"].removeprefix("Pgregent"): rule for rule in rules}
    assert float(alerts["StandbyBehind"]["expr"].split()[-1]) == redundancy.MAX_LAG
    assert float(alerts["DiskFillsUp"]["expr"].split()[-1]) == storage.MIN_FREE
    assert float(alerts["BackupOld"]["expr"].split()[-1]) == backups.MAX_BACKUP_AGE
    assert alerts["ArchiveFailing"]["for"] == f"{storage.MAX_UNARCHIVED_FOR / 60:g}m"
    severities = {rule["expr"]: rule["labels"]["severity"] for rule in rules}
    for kind in PROBLEMS:
        assert severities[f"pgregent_{kind} == 1"].replace("info", "note") == KINDS[kind].severity


def test_the_manual_has_every_section_that_a_remedy_names() -> None:
    for name, kind in KINDS.items():
        for page, anchor in re.findall(r"(docs/[\w-]+\.md)#([\w-]+)", kind.remedy):
            heading = anchor.replace("-", "[^a-z]+")
            assert re.search(rf"(?im)^#+ {heading}$", (ROOT / page).read_text()), name


def test_an_agent_starts_without_the_checks() -> None:
    program = "import sys, pgregent.daemon.main; assert 'pgregent.doctor.checks' not in sys.modules"
    subprocess.run([sys.executable, "-c", program], check=True)


def test_requests_share_their_work_while_its_result_is_fresh() -> None:
    async def results(fresh_s: float) -> int:
        async def work() -> object:
            await asyncio.sleep(0)
            return object()

        shared = Shared(work, fresh_s)
        return len({*await asyncio.gather(*(shared.get() for _ in range(9))), await shared.get()})

    assert [asyncio.run(results(fresh_s)) for fresh_s in (3600.0, 0.0)] == [1, 2]
