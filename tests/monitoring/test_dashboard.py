"""Tests the dashboard's queries and the alerts with a Prometheus that scrapes a real cluster."""

import json
import subprocess
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import psycopg
import pytest
import yaml

from tests.rigs.cluster.cluster import Cluster
from tests.rigs.ports import free_port
from tests.rigs.waiting import LIMIT_S, until

DEPLOY = Path(__file__).parents[2] / "deploy/monitoring"
DASHBOARD = json.loads((DEPLOY / "grafana-dashboard.json").read_text())
pytestmark = pytest.mark.needs("prometheus")


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Cluster]:
    with Cluster(bin_dir) as found:
        found.wait_healthy()
        yield found


@pytest.fixture(scope="module")
def ask(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[..., Any]]:
    """Start a Prometheus that scrapes the agents and loads the alerts; yield a query function."""
    base, port = tmp_path_factory.mktemp("prometheus"), free_port()
    targets = [urllib.parse.urlsplit(m.api_url).netloc for m in cluster.members.values()]
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": [str(DEPLOY / "alerts.yml")],
        "scrape_configs": [{"job_name": "pgregent", "static_configs": [{"targets": targets}]}],
    }
    (base / "prometheus.yml").write_text(yaml.safe_dump(config))
    command = [
        "prometheus",
        f"--config.file={base / 'prometheus.yml'}",
        f"--storage.tsdb.path={base / 'data'}",
        f"--web.listen-address=127.0.0.1:{port}",
    ]

    def answer(query: str) -> Any:
        url = f"http://127.0.0.1:{port}/api/v1/query?" + urllib.parse.urlencode({"query": query})
        with urllib.request.urlopen(url, timeout=LIMIT_S) as response:
            return json.load(response)["data"]["result"]

    with (base / "log").open("wb") as log, subprocess.Popen(command, stderr=log) as server:
        try:
            until("Prometheus answers", lambda: answer("vector(1)"), ignoring=OSError)
            yield answer
        finally:
            server.terminate()


def queries(panel: dict[str, Any], scope: str) -> list[str]:
    return [target["expr"].replace("$scope", scope) for target in panel["targets"]]


def test_every_panel_shows_something(cluster: Cluster, ask: Callable[..., Any]) -> None:
    primary = cluster.primary()
    (found,) = until("a primary", lambda: ask("patroni_primary == 1"))
    assert found["metric"]["name"] == primary
    scope = found["metric"]["scope"]
    with psycopg.connect(cluster.dsn) as connection:
        connection.execute("CREATE TABLE written AS SELECT generate_series(1, 100000) AS n")
    for panel in DASHBOARD["panels"]:
        for query in queries(panel, scope):
            until(f"{panel['title']}: {query}", lambda query=query: ask(query))
    (members,) = (p for p in DASHBOARD["panels"] if p["type"] == "state-timeline")
    (query,) = queries(members, scope)
    shown = {one["metric"]["name"]: one["value"][1] for one in ask(query)}
    assert shown == {name: "2" if name == primary else "1" for name in cluster.members}


def test_a_healthy_cluster_raises_no_alert(ask: Callable[..., Any]) -> None:
    until("the cluster was scraped", lambda: ask("count(up) == 3"))
    assert ask('ALERTS{alertstate="firing"}') == []


def test_the_annotation_marks_a_new_primary(cluster: Cluster, ask: Callable[..., Any]) -> None:
    (found,) = until("a primary", lambda: ask("patroni_primary == 1"))
    (mark,) = DASHBOARD["annotations"]["list"]
    query = mark["expr"].replace("$scope", found["metric"]["scope"])
    assert ask(query) == []
    assert cluster.cli("switchover", "--force").code == 0
    until("the annotation", lambda: ask(query))
    (alert,) = until("the alert", lambda: ask('ALERTS{alertstate="firing"}'))
    assert alert["metric"]["alertname"] == "PgregentPrimaryChanged"
