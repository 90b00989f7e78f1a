"""Commands refuse a cluster in which an agent from before release 0.7 answers. `doctor` and
`report` name that agent, and go on with the others."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from click.testing import CliRunner, Result

from pgregent.cli.main import main
from pgregent.common.messages.status import read_status
from pgregent.core.errors import Refused
from tests.rigs import releases
from tests.rigs.api.members import LOOPBACK, node, primary, served
from tests.rigs.api.statuses import status_json
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.report_archives import unpack

OLD = {"name": "n2", "version": "0.6.0"}
"""No other field may be needed."""


@asynccontextmanager
async def agent(status: Any, changes: list[str]) -> AsyncIterator[str]:
    """Serve this status, and yield the address. Note each request that could change something."""

    async def respond(request: web.Request) -> web.Response:
        if request.method != "GET":
            changes.append(request.path)
        return web.json_response(status) if "status" in request.path else web.Response(status=503)

    async with served(node(primary()), [web.route("*", "/pgregent/{any}", respond)]) as port:
        yield f"{LOOPBACK}:{port}"


async def run(place: Path, statuses: list[Any], *words: str) -> tuple[Result, list[str]]:
    """Run a command against two agents. Return its result, and the paths that it has posted to."""
    changes: list[str] = []
    async with agent(statuses[0], changes) as n1, agent(statuses[1], changes) as n2:
        return await run_against(place, n1, n2, *words), changes


async def run_against(place: Path, n1: str, n2: str, *words: str) -> Result:
    """Run a command against the agents at these addresses."""
    own = {"key": "the key", "peers": {"n1": n1, "n2": n2}}
    document = {"scope": "demo", "local": {"path": str(place / "dcs")}, "pgregent": own}
    (file := place / "ctl.yml").write_text(json.dumps(document))
    return await asyncio.to_thread(CliRunner().invoke, main, [*words, "-c", str(file)])


@pytest.mark.parametrize(
    ("version", "is_supported"),
    [("0.6.9", False), ("0.7.0", True), ("0.10.0", True), ("1.0.0rc1", True), ("junk", False)],
)
def test_releases_are_compared_by_their_numbers(version: str, is_supported: bool) -> None:
    with nullcontext() if is_supported else pytest.raises(Refused):
        read_status(status_json(version=version))


@pytest.mark.parametrize(
    ("versions", "asked"), [(("0.7.0", "0.10.0"), "n2"), (("0.8.0", "0.7.0"), "n1")]
)
async def test_the_newest_agent_gets_a_change_of_the_configuration(
    tmp_path: Path, versions: tuple[str, str], asked: str
) -> None:
    """An older one would refuse a new key."""
    requests: dict[str, list[str]] = {"n1": [], "n2": []}
    first, second = (status_json(version=version, dcs={"ok": True}) for version in versions)
    async with (
        agent(first, requests["n1"]) as n1,
        agent({**second, "name": "n2"}, requests["n2"]) as n2,
    ):
        await run_against(tmp_path, n1, n2, "edit-config", "-s", "ttl=40", "--force")
    assert [name for name, paths in requests.items() if paths] == [asked]


@pytest.mark.parametrize("old", [OLD, {"name": "n2"}], ids=["0.6", "0.1"])
@pytest.mark.parametrize(
    "command",
    [
        "list",
        "why",
        "switchover --force",
        "failover --candidate n1 --accept-loss --force",
        "restart --force",
        "remove n2 --force",
        "restore --stopped n2 --force",
        "upgrade --to /bin --force",
        "pause",
    ],
)
async def test_a_command_is_refused_before_it_changes_anything(
    place: Path, command: str, old: Any
) -> None:
    result, changes = await run(place, [status_json(), old], *command.split())
    assert (result.exit_code, changes) == (2, []), result.output
    assert "n2" in result.stderr and result.stderr.endswith("[old_release]\n")


async def test_doctor_finds_the_old_agent_critical_and_checks_the_other(place: Path) -> None:
    result, changes = await run(place, [status_json(), OLD], "doctor", "--format=json")
    (found,) = (one for one in json.loads(result.stdout)["findings"] if one["member"] == "n2")
    assert (result.exit_code, found["severity"], changes) == (2, "critical", ["/pgregent/facts"])
    assert "0.6.0" in found["text"]


async def test_doctor_fails_if_all_agents_are_old(place: Path) -> None:
    result, _ = await run(place, [OLD | {"name": "n1"}, OLD], "doctor")
    assert result.exit_code != 0 and "0.6.0" in result.stdout


async def test_a_report_says_why_it_lacks_the_old_agent(place: Path) -> None:
    await run(place, [status_json(), OLD], "report", "--output", str(path := place / "a.tar.gz"))
    archive = unpack(path.read_bytes())
    assert archive.lacks("n2:", "0.6.0") and "members/n1/status.json" in archive.files


@pytest.mark.needs("git")
@pytest.mark.postgresql(18)
def test_the_agent_of_release_0_6_is_recognized(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, ("n1",)) as cluster:
        cluster.start("n1", release=releases.source_of(releases.RELEASES["0.6"]))
        cluster.wait_passing("/primary", "n1")
        result = CliRunner().invoke(main, ["restart", "--force", "-c", str(cluster.file("n1"))])
    assert result.exit_code == 2 and result.stderr.endswith("[old_release]\n"), result.output
