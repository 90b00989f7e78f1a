"""Runs real agents, each with its guard and its server, and observes them from outside."""

import asyncio
import contextlib
import json
import os
import re
import signal
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import aiohttp
import yaml

from tests.rigs import preloaded, timeouts
from tests.rigs.ports import free_port
from tests.rigs.postgresql.trio import _kill as kill
from tests.rigs.waiting import LIMIT_S

Section = dict[str, Any]


@dataclass
class Agent:
    """One agent's process. `pids` has the pids that it has reported for itself, its guard and
    server."""

    file: Path
    log: Path
    port: int
    process: preloaded.Process
    pids: set[int] = field(default_factory=set[int])

    async def get(self, path: str) -> tuple[int, Any]:
        """Return the status code and the JSON of a GET request, or (0, None) if there is no
        answer."""
        limit = aiohttp.ClientTimeout(total=10)
        url = f"http://127.0.0.1:{self.port}{path}"
        try:
            async with (
                aiohttp.ClientSession(timeout=limit) as session,
                session.get(url) as answer,
            ):
                return answer.status, json.loads(await answer.read())
        except aiohttp.ClientError, TimeoutError:
            assert self.process.poll() is None, self.log.read_text()[-3000:]
            return 0, None

    async def post(self, path: str) -> tuple[int, str]:
        """Return the status code and the text of a POST request."""
        limit = aiohttp.ClientTimeout(total=LIMIT_S)
        async with (
            aiohttp.ClientSession(timeout=limit) as session,
            session.post(f"http://127.0.0.1:{self.port}{path}") as answer,
        ):
            return answer.status, await answer.text()

    async def status(self) -> Any:
        _, document = await self.get("/pgregent/status")
        if document is not None:
            self.pids |= {pid for pid in document["processes"].values() if pid is not None}
        return document

    def levels(self) -> set[str]:
        """Return the log levels that occur in the agent's log."""
        return set(re.findall(r"^[-0-9]+ [:.0-9]+ ([A-Z]+) ", self.log.read_text(), re.MULTILINE))

    async def replace(self, **postgresql: str) -> None:
        """Have another agent take over the running server, with these settings in its file."""
        content = yaml.safe_load(self.file.read_text())
        content["postgresql"] |= postgresql
        self.file.write_text(yaml.safe_dump(content))
        self.process.send_signal(signal.SIGUSR1)
        assert await asyncio.to_thread(self.process.wait, LIMIT_S) == 0
        self.start_again()

    def start_again(self) -> None:
        """Start another agent with this file, after the last one has exited."""
        self.process = _run(self.file, self.log)

    async def stop(self) -> None:
        with contextlib.suppress(AssertionError):
            await self.status()
        self.process.send_signal(signal.SIGTERM)
        try:
            await asyncio.to_thread(self.process.wait, LIMIT_S)
        finally:
            self.process.kill()
            if self.process.wait() != 0:
                kill(list(self.pids))


@dataclass
class Agents:
    """Starts agents, each in its own directory below `root`."""

    root: Path
    bin_dir: Path
    made: list[Agent] = field(default_factory=list[Agent])

    def start(
        self,
        name: str,
        rest: int,
        postgresql: Section,
        *,
        by_directory: bool = False,
        **sections: Any,
    ) -> Agent:
        """Start an agent with these settings and REST port, passing the file or its directory."""
        place = self.root / name
        place.mkdir()
        place.chmod(0o711)
        content = {
            "scope": "demo",
            "name": name,
            "restapi": {"listen": f"127.0.0.1:{rest}"},
            "bootstrap": {"dcs": {"synchronous_mode": True}},
            **sections,
            "pgregent": timeouts.cluster_timing() | sections.get("pgregent", {}),
            "postgresql": {
                "listen": f"127.0.0.1:{free_port()}",
                "data_dir": str(place / "data"),
                "bin_dir": str(self.bin_dir),
                "parameters": {"shared_buffers": "16MB"},
                "authentication": {
                    "superuser": {"username": "postgres", "password": "one"},
                    "replication": {"username": "replicator", "password": "two"},
                },
                **postgresql,
            },
        }
        file, log = place / "agent.yml", place / "agent.log"
        file.write_text(yaml.safe_dump(content))
        process = _run(place if by_directory else file, log)
        self.made.append(Agent(file, log, rest, process))
        return self.made[-1]


def _run(config: Path, log: Path) -> preloaded.Process:
    # With the locale of the other commands, the agents share their fork server.
    environment = os.environ | {"LC_ALL": "C.UTF-8"}
    with log.open("ab") as out:
        command = (*preloaded.PGREGENT, "agent", str(config))
        return preloaded.start(command, environment, out, cwd="/")
