"""The security settings that `up`, `init`, the chart and the published report give a member."""

import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml

from pgregent.member.config.environment import apply_environment
from pgregent.member.config.yaml_document import Document
from tests.rigs import conda
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import run_cli

ROOT = Path(__file__).parents[4]
File = dict[str, Any]


def _of_up(_: Path, bin_dir: Path) -> File:
    with Cluster(bin_dir, nodes=1) as cluster:
        return yaml.safe_load((cluster.dir / "nodes/n1/agent.yml").read_text())


def _of_init(place: Path, _: Path) -> File:
    done = run_cli("init", "-o", "hosts", *(f"db{n}=192.0.2.{n}" for n in (1, 2, 3)), cwd=place)
    assert done.code == 0, done.message
    return yaml.safe_load((place / "hosts/db1/agent.yml").read_text())


def _of_chart(place: Path, _: Path) -> File:
    """The pods get their passwords as files that variables name."""
    helm = conda.bin_dir(("kubernetes-helm",)) / "helm"
    chart = ROOT / "deploy/helm/pgregent"
    text = subprocess.check_output([helm, "template", "pg", chart, "--set", "image.repository=x"])
    objects = list(filter(None, yaml.safe_load_all(text)))
    (file,) = [one["data"]["agent.yml"] for one in objects if "agent.yml" in one.get("data", {})]
    (members,) = [one for one in objects if one["kind"] == "StatefulSet"]
    variables = {}
    for variable in members["spec"]["template"]["spec"]["containers"][0]["env"]:
        if variable.get("value", "").startswith("/run/pgregent/passwords/"):
            secret = place / Path(variable["value"]).name
            secret.write_text(f"the secret {secret.name}")
            variables[variable["name"]] = str(secret)
    document = Document(value=yaml.safe_load(file))
    apply_environment(document, variables)
    return document.value


def _of_report(*_: Path) -> File:
    return yaml.safe_load((ROOT / "tests/rigs/lab_report/postgres0.yml").read_text())


SOURCES: dict[str, Callable[[Path, Path], File]] = {
    "up": _of_up,
    "init": _of_init,
    "chart": _of_chart,
    "report": _of_report,
}
"""Each gets a folder and PostgreSQL's programs, and returns a member's file."""


def relocated(file: File, place: Path, address: str, certificates: dict[str, str]) -> File:
    """Return a member's file with the same secrets and checks, for a member in `place`."""
    own_files = {key: path for key, path in certificates.items() if "certfile" in file["restapi"]}
    checks = {key: one for key, one in file["restapi"].items() if key != "connect_address"}
    roles = {
        role: {key: login[key] for key in ("username", "password") if key in login}
        for role, login in file["postgresql"]["authentication"].items()
    }
    key = file.get("pgregent", {}).get("key")
    return {
        "scope": file["scope"],
        "name": "n1",
        "local": {"path": str(place / "dcs.sqlite")},
        "restapi": checks | own_files | {"listen": f"{address}:8008"},
        "postgresql": {
            "listen": "127.0.0.1:5432",
            "data_dir": str(place / "data"),
            "authentication": roles,
        },
        "pgregent": {"key": key} if key else {},
    }
