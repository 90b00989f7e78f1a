"""Builds container images, runs docker-compose projects, and queries the agents in them."""

import fcntl
import json
import os
import subprocess
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from tempfile import TemporaryDirectory
from types import TracebackType

import yaml

from tests.rigs.timeouts import member_environment

ROOT = Path(__file__).resolve().parents[3]
DEPLOY = ROOT / "deploy" / "compose"
REPORT = ROOT / "tests" / "rigs" / "lab_report"
BASE = "debian:bookworm-slim"
IMAGE = "localhost/postgres:pgregent"
# Debian's programs stand in for the images that the report pulls.
STAND_INS = {
    "haproxy:3.0": "Dockerfile.haproxy",
    "confluentinc/cp-zookeeper:7.7.1": "Dockerfile.zookeeper",
}
NODES = ("pg-master", "pg-slave")
CREATION_S = 300
"""The time limit for a new cluster. On a busy machine, initdb alone has taken 40 s in a
container."""
_BUILD_S = 600
_CALL_S = 120


def run(*command: str, timeout: float = _CALL_S, cwd: Path | None = None) -> str:
    """Run a command and return its stdout. If it fails, raise AssertionError with its output."""
    done = subprocess.run(
        command,
        check=False,
        capture_output=True,
        text=True,
        timeout=timeout,
        cwd=cwd,
        stdin=subprocess.DEVNULL,
    )
    assert done.returncode == 0, f"{' '.join(command)}\n{done.stdout[-4000:]}{done.stderr[-4000:]}"
    return done.stdout


def has_image(name: str) -> bool:
    found = subprocess.run(
        ["docker", "image", "inspect", name], check=False, capture_output=True, timeout=_CALL_S
    )
    return found.returncode == 0


def make_images() -> None:
    """Build our image and the missing stand-ins at once. The projects reuse their layers."""
    builds = [(IMAGE, "Dockerfile", ROOT)]
    builds += [(name, file, DEPLOY) for name, file in STAND_INS.items() if not has_image(name)]

    def build(name: str, file: str, context: Path) -> None:
        options = ("-t", name, "-f", str(DEPLOY / file), "--build-arg", f"BASE={BASE}")
        run("docker", "build", *options, str(context), timeout=_BUILD_S)

    with ThreadPoolExecutor() as pool:
        for started in [pool.submit(build, *one) for one in builds]:
            started.result()


class Project:
    """A context manager for a docker-compose project, which it removes with its volumes at the end.

    An override file gives the services the test's longer timeouts. The Compose files have fixed
    container names and ports, so only one project runs at a time.
    """

    def __init__(self, name: str, directory: Path, *files: Path) -> None:
        self.directory = directory
        self._files = files or (directory / "docker-compose.yml",)
        self._folder = TemporaryDirectory(prefix="pgregent-compose-")
        self._override = Path(self._folder.name, "timeouts.yml")
        named = [part for file in (*self._files, self._override) for part in ("-f", str(file))]
        self._compose = ["docker-compose", "-p", name, *named]

    def __enter__(self) -> Project:
        self._turn = os.open(DEPLOY, os.O_RDONLY)
        fcntl.flock(self._turn, fcntl.LOCK_EX)
        try:
            self._prepare()
        except BaseException:
            os.close(self._turn)
            raise
        return self

    def _prepare(self) -> None:
        names = {n for file in self._files for n in yaml.safe_load(file.read_text())["services"]}
        services = {name: {"environment": member_environment()} for name in names}
        self._override.write_text(yaml.safe_dump({"services": services}))
        self.close()
        taken = run("docker", "ps", "-a", "--format", "{{.Names}}").split()
        ours = {*NODES, "pg-third", "zoo", "postgres_entrypoint", "haproxy-watch", "pgbouncer"}
        assert not ours & set(taken), f"containers of somebody else: {sorted(ours & set(taken))}"

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        try:
            if error is not None:
                print(self.logs())
            self.close()
            self._folder.cleanup()
        finally:
            os.close(self._turn)

    def __call__(self, *words: str, timeout: float = _CALL_S) -> str:
        """Run docker-compose with these arguments on this project, and return its output."""
        return run(*self._compose, *words, timeout=timeout, cwd=self.directory)

    def up(self) -> None:
        """Build and start the services, with the command of the lab report
        (tests/rigs/lab_report)."""
        self("up", "-d", "--build", timeout=_BUILD_S)

    def close(self) -> None:
        self("down", "-v", "--remove-orphans")

    def logs(self, *services: str) -> str:
        return self("logs", "--no-color", "--tail", "60", *services)


def _addresses(nodes: Sequence[str]) -> dict[str, str]:
    """Return each container's address; "" for one that is stopped or disconnected."""
    found = json.loads(run("docker", "inspect", *nodes))
    networks = (one["NetworkSettings"]["Networks"].values() for one in found)
    addresses = ("".join(network["IPAddress"] for network in own) for own in networks)
    return dict(zip(nodes, addresses, strict=True))


def _ask(address: str, path: str) -> tuple[int, bytes]:
    """Return an agent's HTTP status and body; 0 if it does not answer. `docker exec` for each
    request would occupy a core."""
    if not address:
        return 0, b""
    try:
        with closing(HTTPConnection(address, 8008, timeout=10)) as connection:
            connection.request("GET", path)
            answer = connection.getresponse()
            return answer.status, answer.read()
    except OSError, HTTPException:
        return 0, b""


def _primary(addresses: Mapping[str, str]) -> str:
    return next((node for node, at in addresses.items() if _ask(at, "/primary")[0] == 200), "")


def primary_of(nodes: Sequence[str] = NODES) -> str:
    """Return the container whose agent says that it is the primary, or "" if none does."""
    return _primary(_addresses(nodes))


def members(node: str, config: str) -> dict[str, dict[str, object]]:
    """Run `pgregent list` in this container, and return its rows by member."""
    listed = run("docker", "exec", node, "pgregent", "list", "-c", config, "-f", "json")
    return {row["Member"]: row for row in json.loads(listed)}


def _reaches_dcs(address: str) -> bool:
    status, body = _ask(address, "/pgregent/status")
    return status == 200 and bool(json.loads(body)["dcs"]["ok"])


def healthy(nodes: Sequence[str] = NODES) -> bool:
    """Return whether there is a primary, all others are synchronous standbys, and all reach the
    DCS."""
    addresses = _addresses(nodes)
    primary = _primary(addresses)
    others = (at for node, at in addresses.items() if node != primary)
    return (
        bool(primary)
        and all(_ask(at, "/sync?replication_state=streaming")[0] == 200 for at in others)
        and all(map(_reaches_dcs, addresses.values()))
    )
