"""Runs the commands of docs/kubernetes.md, with a release's name, namespace and values."""

import json
import re
import shlex
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from tests.rigs.hosts.page import recipe
from tests.setup.kubernetes.files import REPOSITORY, TAG
from tests.setup.kubernetes.release import ONE_NODE, Release

PAGE = "kubernetes.md"
_AWAIT_FORWARDING = """ &>forward.log &
trap 'kill $! || true' EXIT
until grep -qs Forwarding forward.log; do kill -0 $!; sleep 0.1; done
"""


def _named(pg: Release, commands: str) -> str:
    return re.sub(r"\bpg\b", pg.name, commands).replace("-n db", f"-n {pg.namespace}")


def _values_file(pg: Release) -> str:
    gate = {**ONE_NODE["gate"], **pg.values.get("gate", {})}
    return json.dumps({**ONE_NODE, **pg.values, "gate": gate})


def _run(
    pg: Release, commands: str, typed: str = "", files: Mapping[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run the commands in a directory with the chart, values.yaml and `files`."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "deploy").symlink_to(pg.chart.parents[1])
        for name, text in {"values.yaml": _values_file(pg), **(files or {})}.items():
            Path(directory, name).write_text(text)
        shell = ("bash", "-eo", "pipefail", "-c", commands)
        return pg.cluster.run("env", "--chdir", directory, *shell, text=typed)


def _require(done: subprocess.CompletedProcess[str]) -> None:
    assert done.returncode == 0, f"{done.args}:\n{done.stdout}{done.stderr}"


def install(pg: Release, **values: Any) -> None:
    """Install the chart. Docker's commands are left out, because the node already has the image."""
    pg.values |= values
    commands = re.sub(
        r"(?m)^docker (.*\\\n)*.*", "", _named(pg, recipe(PAGE, "Install", "helm install"))
    )
    _require(_run(pg, commands))


def psql(pg: Release, sql: str) -> str:
    """Run a statement as the application of the manual's example, and return the output."""
    commands = _named(pg, recipe(PAGE, "Connect", "port-forward"))
    done = _run(pg, commands.replace(" &\n", _AWAIT_FORWARDING), sql)
    _require(done)
    return done.stdout


def pod_with_sidecar(pg: Release) -> dict[str, Any]:
    """Return the spec of the application's pod. Both containers get the tests' image."""
    text = _named(pg, recipe(PAGE, "Connect", "initContainers"))
    text = text.replace(".db.svc", f".{pg.namespace}.svc")
    return yaml.safe_load(re.sub(r"image: .*", f"image: {REPOSITORY}:{TAG}", text))


def upgrade(pg: Release, **values: Any) -> None:
    pg.values |= values
    _require(_run(pg, _named(pg, recipe(PAGE, "Change or update"))))


def create_secrets(pg: Release, files: Mapping[str, str]) -> None:
    _require(_run(pg, _named(pg, recipe(PAGE, "Change passwords")), files=files))


def apply(pg: Release, **values: Any) -> subprocess.CompletedProcess[str]:
    pg.values |= values
    return _run(pg, _named(pg, recipe(PAGE, "Argo CD and kubectl apply")))


def create_backup_job(pg: Release, name: str, kind: str) -> None:
    commands = _named(pg, recipe(PAGE, "Backups", "create job"))
    _require(_run(pg, commands.replace("first-backup", name).replace("-full", f"-{kind}")))


def restore(pg: Release, time: str, *options: str) -> None:
    commands = _named(pg, recipe(PAGE, "Backups", "restore --time"))
    _require(_run(pg, re.sub("'.*'", shlex.join((time, *options)), commands), "y\n"))


def dump_from_copy(pg: Release, time: str) -> str:
    """Return the dump of the table `orders` as of that time."""
    commands = _named(pg, recipe(PAGE, "Backups", "restore --copy"))
    commands = re.sub("'.*'", shlex.quote(time), commands).replace(" shop >", " postgres >")
    commands = commands.replace("/18/", "/15/")
    done = _run(pg, f"{commands}\ncat orders.sql")
    _require(done)
    return done.stdout


def upgrade_postgresql(pg: Release) -> None:
    commands = _named(pg, recipe(PAGE, "Upgrade PostgreSQL"))
    _require(_run(pg, re.sub(r"(?m)^(.* pgregent upgrade .*)", r"\1 --force", commands)))


def example() -> dict[str, Any]:
    """Return the values of the manual's new cluster, without its image."""
    values = yaml.safe_load(recipe(PAGE, "Install", "application:"))
    return {key: value for key, value in values.items() if key != "image"}


def delete_all(pg: Release) -> None:
    """Uninstall the release, and delete all its data except the backups."""
    _require(_run(pg, _named(pg, recipe(PAGE, "Uninstall"))))
    assert not (pg.pods() or pg.pods("gate"))
