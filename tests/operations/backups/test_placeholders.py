"""Placeholder history files that a copy has left above the cluster's timeline."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from pgregent.common.utilities.timeline_history import STUB, history_name
from tests.operations.backups.sites import LONG_S, Site
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.places import make_directory
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("pgbackrest")]


def remedies(site: Site) -> list[str]:
    report = json.loads(site.cli("doctor", "--format", "json", timeout=LONG_S).out)
    return [one["remedy"] for one in report["findings"] if one["kind"] == "foreign_timeline"]


def test_the_printed_command_removes_the_placeholders_and_nothing_else(bin_dir: Path) -> None:
    repository = make_directory("pgregent-repository-")
    own(repository)
    with Site(bin_dir, repository) as site:

        def push(timeline: int, content: bytes) -> None:
            file = site.base / history_name(timeline)
            file.write_bytes(content)
            own(file)
            site.pgbackrest("archive-push", str(file))

        def run(command: str) -> list[str]:
            config = f"PGBACKREST_CONFIG={site.base}/a/pgbackrest.conf"
            subprocess.run(
                [*as_servers_user(), "env", config, "sh", "-ec", command], cwd="/", check=True
            )
            return sorted(file.name for file in repository.glob("archive/main/*/*.history"))

        site.start().wait_passing("/primary")
        site.run("backup", "run")
        for timeline in range(2, 12):
            push(timeline, STUB)
        [remedy] = until("the finding", lambda: remedies(site), timeout=LONG_S, every=2)
        [command] = re.findall("`([^`]+)`", remedy)
        assert run(command) == []
        until("the finding ends", lambda: not remedies(site), timeout=LONG_S, every=2)

        push(2, b"1\t0/5000000\tno recovery target specified\n")
        assert run(command) == [history_name(2)], "a real history file was removed"
    shutil.rmtree(repository)
