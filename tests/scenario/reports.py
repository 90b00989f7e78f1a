"""Takes a report on a cluster of the scenario, and checks it with `tar`."""

import subprocess
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.rigs.cluster.configured import PASSWORD
from tests.scenario.system import Cluster


def take_report(cluster: Cluster, name: str, running: Sequence[str]) -> None:
    """Use the file of member `name`. The report must have the logs of all `running` members."""
    with TemporaryDirectory() as place:
        path = Path(place) / "report.tar.gz"
        done = cluster.cli_of(name, "report", "--postgresql-log", "-o", str(path))
        assert done.code == 0, done.message
        assert PASSWORD not in done.message + _extract(path, "*")
        lines = _extract(path, "*/timeline.log").splitlines()
    logged = {line.split()[2] for line in lines if line[:1].isdigit() and line.split()[3] == "info"}
    assert logged >= set(running), done.message


def _extract(archive: Path, pattern: str) -> str:
    command = ["tar", "-xzOf", str(archive), "--wildcards", pattern]
    return subprocess.run(command, capture_output=True, check=True, text=True).stdout
