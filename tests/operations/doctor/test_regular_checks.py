"""The agents of a real cluster run the checks by themselves, and export their findings."""

import json
import os
import re
import signal
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.messages.configuration import ReloadFile
from pgregent.operations.client.target import find_target
from pgregent.operations.doctor.probes.rotation import PER_PROBE
from tests.operations.doctor.conditions import run
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.waiting import LIMIT_S, until

NAMES = ("n1", "n2", "n3")
_FINDING = re.compile(r'^pgregent_finding\{.*kind="(\w+)",severity="\w+",member="(\w*)"\} 1$', re.M)


class Checked(ConfiguredCluster):
    """A cluster whose members have the section `doctor`, and keep what a test has set there."""

    def __init__(self, bin_dir: Path) -> None:
        super().__init__(bin_dir, NAMES, {"synchronous_mode": "quorum"})
        self.doctor: dict[str, Any] = {"interval": 2}

    def write_file(self, name: str, **sections: Any) -> None:
        super().write_file(name, pgregent={"doctor": self.doctor}, **sections)

    def configure(self, *names: str, **doctor: Any) -> None:
        """Change the section on these members, or on all."""
        self.doctor = {"interval": 2, **doctor}
        for name in names or NAMES:
            self.write_file(name)
            find_target(None, str(self.file(name))).ask(name, ReloadFile(), LIMIT_S)

    def metrics(self, name: str) -> str:
        url = f"{self.members[name].api_url}/metrics"
        with urllib.request.urlopen(url, timeout=LIMIT_S) as answer:
            return answer.read().decode()

    def exporters(self, kind: str, member: str = "", among: tuple[str, ...] = NAMES) -> set[str]:
        return {name for name in among if (kind, member) in _FINDING.findall(self.metrics(name))}

    def wait_everywhere(self, kind: str, member: str = "") -> None:
        until(f"{kind} on all agents", lambda: self.exporters(kind, member) == set(NAMES))

    def wait_nowhere(self, kind: str, member: str = "") -> None:
        until(f"{kind} on no agent", lambda: not self.exporters(kind, member))


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Checked]:
    with Checked(bin_dir) as found:
        found.start().wait_healthy()
        yield found


def test_a_healthy_cluster_has_only_notes_and_current_checks(cluster: Checked) -> None:
    def is_quiet() -> bool:
        texts = [cluster.metrics(name) for name in NAMES]
        lines = (line for text in texts for line in text.splitlines())
        loud = [one for one in lines if _FINDING.match(one) and 'severity="note"' not in one]
        assert not [one for one in loud if "disk_space" not in one]
        return all(re.search(r"(?m)^pgregent_checks_stale\S+ 0$", text) for text in texts)

    until("quiet agents", is_quiet, ignoring=AssertionError)
    cluster.wait_everywhere("no_archive")


def test_a_probes_finding_outlasts_its_agent_and_ends_soon_after_the_repair(
    cluster: Checked,
) -> None:
    name, other = cluster.standbys()
    file = cluster.members[name].data_dir / "postgresql.auto.conf"
    before = file.read_text()
    file.write_text(f"{before}shared_preload_libraries = 'absent'\n")
    cluster.configure(name, probe_interval=1)
    cluster.wait_everywhere("start_would_fail", name)
    cluster.configure(name)
    agent = cluster.node(name).agent
    assert agent is not None
    os.kill(agent, signal.SIGKILL)
    until("the loss of the agent", lambda: cluster.exporters("agent_unreachable", name, (other,)))
    assert cluster.exporters("start_would_fail", name, (other,))
    file.write_text(before)
    cluster.restart_agent(name)
    cluster.wait_healthy()
    cluster.wait_nowhere("start_would_fail", name)


def test_a_fault_in_one_of_many_databases_is_found_and_kept(cluster: Checked) -> None:
    primary = cluster.wait_healthy()
    run(cluster, primary, *(f"CREATE DATABASE d{number}" for number in range(PER_PROBE + 2)))
    run(cluster, primary, "ALTER DATABASE d7 SET session_preload_libraries = 'absent'")
    cluster.configure(primary, probe_interval=1)
    cluster.wait_everywhere("database_unusable", primary)
    cluster.configure(primary)
    assert not cluster.exporters("not_checked", primary)
    # The next probe would be due in an hour.
    run(cluster, primary, "ALTER DATABASE d7 RESET ALL")
    cluster.wait_nowhere("database_unusable", primary)


def test_private_and_ignored_findings(cluster: Checked) -> None:
    def reported() -> set[str]:
        report = json.loads(cluster.cli("doctor", "--format", "json").out)
        return {one["kind"] for one in report["findings"]}

    weaken = ("--pg", "password_encryption=md5", "--pg", "autovacuum=off")
    assert cluster.cli("edit-config", "--force", *weaken).code == 0
    cluster.wait_everywhere("unsafe_setting", "n1")
    until(
        "the private finding", lambda: 'kind="private",severity="warning"' in cluster.metrics("n1")
    )
    ignore = ["unsafe_setting", "weak_passwords"]
    cluster.configure("n1", ignore=ignore)
    until("n1 to ignore it", lambda: cluster.exporters("unsafe_setting", "n1") == {"n2", "n3"})
    assert not any("weak_passwords" in cluster.metrics(name) for name in NAMES)
    assert reported() >= set(ignore)
    cluster.configure(ignore=ignore)
    cluster.wait_nowhere("unsafe_setting", "n1")
    assert 'kind="private",severity="warning"' not in cluster.metrics("n1")
    assert not reported() & set(ignore)
