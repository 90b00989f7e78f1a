"""Tests that pgregent.hold_timeout sets how long both entry points hold a connection."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from pgregent.cli.haproxy import command
from pgregent.member.config.downtime import estimate_downtime, longer_hold_warnings
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.load import load_config
from pgregent.member.config.timers import member_timing
from pgregent.operations.client.cluster_dir import ClusterDir, open_cluster
from pgregent.setup.up import plan
from pgregent.setup.up.create import complete_cluster, make_cluster
from tests.rigs.cli.refusals import refused

FILE = """\
scope: demo
name: {name}
local: {{path: /tmp/dcs.sqlite}}
restapi: {{listen: "{name}:8008"}}
postgresql:
  listen: {name}:5432
  data_dir: /data/{name}
  authentication:
    superuser: {{username: postgres, password: one}}
    replication: {{username: replicator, password: two}}
pgregent: {{hold_timeout: {hold}}}
"""


def write(place: Path, name: str, hold: float) -> str:
    path = place / f"{name}.yml"
    path.write_text(FILE.format(name=name, hold=hold))
    return str(path)


def run(*arguments: str) -> Result:
    return CliRunner().invoke(command, ["config", *arguments])


def test_haproxy_holds_for_as_long_as_the_files_say(place: Path) -> None:
    files = [write(place, "a", 2.4), write(place, "b", 2.4)]
    assert "retries 30\n" in run(*files).stdout
    assert "retries 100\n" in run(*files, "--hold", "8").stdout


@pytest.mark.parametrize(
    "timing",
    [
        "",
        "bootstrap: {dcs: {ttl: 90}}",
        "bootstrap: {dcs: {primary_silence_timeout: 70}}",
        "pgregent: {suspect_after: 10, lease: 40, short_lease: false}",
    ],
)
def test_by_default_haproxy_outwaits_every_failover(place: Path, timing: str) -> None:
    file = Path(write(place, "a", 0))
    file.write_text(file.read_text().replace("pgregent: {hold_timeout: 0}", timing))
    held = int(run(str(file)).stdout.split("ms.\n    retries ")[1].split()[0]) * 0.08
    config = load_config(file)
    for mode in ("off", "quorum"):
        dcs = config.bootstrap.dcs.model_copy(update={"synchronous_mode": mode})
        estimates = estimate_downtime(member_timing(config, dcs), dcs)
        assert held > max(one.seconds or 0 for one in estimates)


def test_only_a_slower_timing_needs_a_new_haproxy_cfg() -> None:
    assert "60 s" in longer_hold_warnings(Dcs(), Dcs(ttl=60))[0]
    assert not longer_hold_warnings(Dcs(ttl=60), Dcs())
    assert not longer_hold_warnings(Dcs(synchronous_mode="quorum"), Dcs(synchronous_mode="off"))


@pytest.mark.parametrize(
    ("change", "figures"),
    [({"ttl": 120}, [6, 120]), ({"failover_timeout": 3600}, [3600, 3609, 600])],
)
def test_the_warning_has_the_usual_and_the_slowest_failover_and_the_limit_of_holding(
    change: dict[str, int], figures: list[int]
) -> None:
    old = Dcs(synchronous_mode="quorum")
    (warning,) = longer_hold_warnings(old, old.model_copy(update=change))
    assert [float(n) for n in re.findall(r"([\d.]+) s\b", warning)] == figures


def test_files_that_differ_are_refused_unless_the_option_decides(place: Path) -> None:
    files = [write(place, "a", 2), write(place, "b", 3)]
    with refused("files_differ", *files, "pgregent.hold_timeout"):
        raise run(*files).exception or AssertionError
    assert run(*files, "--hold", "8").exit_code == 0


@pytest.fixture
def made(cluster: ClusterDir) -> ClusterDir:
    cluster = replace(cluster, server=plan.choose_server(None))
    cluster.path.mkdir()
    return make_cluster(cluster)


def edit(made: ClusterDir, name: str, hold: float) -> None:
    file = made.agent_file(name)
    before = file.read_text()
    file.write_text(before.replace("  peers:", f"  hold_timeout: {hold}\n  peers:"))
    assert file.read_text() != before


def test_the_gate_holds_for_as_long_as_every_agent_yml_says(made: ClusterDir) -> None:
    for node in made.nodes:
        edit(made, node.name, 2.5)
    complete_cluster(made)
    # What the gate's process reads.
    assert open_cluster(made.path).hold_timeout == 2.5


def test_agent_ymls_that_differ_are_refused(made: ClusterDir) -> None:
    edit(made, "n1", 3)
    edit(made, "n2", 2.5)
    with refused("files_differ", made.agent_file("n2"), made.agent_file("n1"), "2.5"):
        complete_cluster(made)
