"""Tests how `pgregent doctor` runs its checks, the command's exit codes, and that the manual and
the alerts agree with the checks. The folder `checks` tests each subject's findings.
"""

import asyncio
import json
import pkgutil
import re
import subprocess
import sys
from pathlib import Path
from typing import Any, cast

import pytest
import yaml
from aiohttp.test_utils import TestServer
from click.testing import CliRunner, Result

from pgregent.cli.main import main
from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.common.messages.status import ProcessIds
from pgregent.common.ports.health import Disk
from pgregent.common.ports.keyring import Keyring
from pgregent.member.agent.authentication import build_access
from pgregent.member.api.server import application
from pgregent.member.api.shared import Shared
from pgregent.member.api.status import routes as status_routes
from pgregent.member.api.status import status
from pgregent.member.config.load import check_config
from pgregent.member.health.finding_kinds import KINDS
from pgregent.member.health.findings import finding
from pgregent.member.health.live import MAX_LAG
from pgregent.operations.doctor import checks, endpoints
from pgregent.operations.doctor.checks import backups, storage
from pgregent.operations.doctor.examine import examine
from pgregent.operations.doctor.facts import Cluster, Facts
from pgregent.operations.doctor.gather import access_facts
from pgregent.operations.doctor.report import SUBJECTS, build_report, run_checks
from tests.member.config.load_helpers import MINIMAL
from tests.monitoring.alerts_helpers import ALERTS
from tests.operations.doctor.checks.clusters import found, healthy, with_facts
from tests.operations.doctor.host_and_dcs_helpers import ROLE
from tests.rigs.api.members import (
    node,
    primary,
)
from tests.rigs.ports import free_port

ROOT = Path(__file__).parents[3]


def test_an_exception_in_a_check_is_a_defect_and_the_other_checks_run() -> None:
    own = status(node(primary()), ProcessIds)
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
    async with TestServer(
        application([*status_routes(node(primary()), ProcessIds), *broken])
    ) as agent:
        assert agent.port is not None
        findings, _ = await examine({"n1": (agent.host, agent.port)}, b"key", None)
    assert ("internal_error", "n1") in {(one.kind, one.member) for one in findings}


def test_no_module_of_checks_and_no_kind_is_forgotten() -> None:
    modules = {one.name for one in pkgutil.iter_modules(checks.__path__, f"{checks.__name__}.")}
    assert {module.__name__ for module in SUBJECTS} == modules
    source = "".join(
        file.read_text() for file in (ROOT / "src/pgregent/operations/doctor").rglob("*.py")
    )
    assert set(re.findall(r'\bfinding\(\s*"(\w+)"', source)) <= KINDS.keys()


def test_a_public_key_and_an_open_dcs() -> None:
    document = yaml.safe_load(re.sub(r", password: s3cret-\w+", "", MINIMAL))
    document = {k: v for k, v in document.items() if k not in ("local", "zookeeper")}
    config, _ = check_config(yaml.safe_dump(document | {"etcd3": {"host": "192.0.2.1:2379"}}))
    assert config is not None
    key = Keyring(derive_keys(config.secrets), lambda: None)
    access = access_facts(config, build_access(config, cast(Any, None), key, []))
    expected = {"warning no_key n2", "warning dcs_without_authentication"}
    assert set(found(with_facts(healthy(), "n2", access=access))) >= expected


def test_a_check_that_could_not_run_is_not_ok() -> None:
    findings = [finding(kind, None, "") for kind in ("no_archive", "not_checked", "paused")]
    statuses = [build_report("demo", findings[:count], None).status for count in range(4)]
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
    done = doctor_without_agents(tmp_path, *bad)
    assert (done.exit_code, "[no_agent]" in done.output) == ((3, False) if bad else (2, True))


def test_ignoring_a_merged_kind_names_the_new_one(tmp_path: Path) -> None:
    done = doctor_without_agents(tmp_path, "--format", "json", "--ignore", "hba_invalid")
    assert (done.exit_code, json.loads(done.stdout)["status"]) == (2, "critical")
    assert "invalid_line" in done.stderr


def doctor_without_agents(tmp_path: Path, *options: str) -> Result:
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
    return CliRunner().invoke(main, ["doctor", "-c", str(file), *options])


def test_the_alerts_have_the_same_thresholds() -> None:
    def number(pattern: str) -> float:
        (found,) = re.findall(pattern, ALERTS.read_text())
        return float(found)

    assert number(r'> (\S+),\s+"kind", "replay_lag"') == MAX_LAG
    assert number(r"node_filesystem_size_bytes < (\S+)") == storage.MIN_FREE
    assert number(r'> (\S+),\s+"kind", "backup_old"') == backups.MAX_BACKUP_AGE
    assert number(r"pgregent_\(archive_failing.* \* (\d+)") == storage.MAX_UNARCHIVED_FOR


def test_an_agent_starts_without_the_checks() -> None:
    checks = "pgregent.operations.doctor.checks"
    program = f"import sys, pgregent.daemon.main; assert {checks!r} not in sys.modules"
    subprocess.run([sys.executable, "-c", program], check=True)


def test_requests_share_their_work_while_its_result_is_fresh() -> None:
    async def results(fresh_s: float) -> int:
        async def work() -> object:
            await asyncio.sleep(0)
            return object()

        shared = Shared(work, fresh_s)
        return len({*await asyncio.gather(*(shared.get() for _ in range(9))), await shared.get()})

    assert [asyncio.run(results(fresh_s)) for fresh_s in (3600.0, 0.0)] == [1, 2]
