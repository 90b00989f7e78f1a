"""Members without PostgreSQL for quick tests: their files, and their agents' real routes."""

import asyncio
import json
import threading
import time
from collections.abc import Coroutine, Iterable, Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from uuid import uuid4

import yaml
from aiohttp import web
from click.testing import CliRunner

from pgregent.cli.main import main
from pgregent.common.adapters.dcs.local import LocalDcs
from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.common.messages.status import ProcessIds
from pgregent.core.codec import encode
from pgregent.core.state import State
from pgregent.core.types.durable import Durable
from pgregent.core.types.observation import Problem
from pgregent.core.types.register import Incarnation
from pgregent.member.agent.state_file import StateFile
from pgregent.member.api import server, status
from pgregent.member.api.events import Events
from pgregent.member.config.load import load
from pgregent.operations.report.endpoints import SignedReport
from tests.rigs.api import members
from tests.rigs.api.events import GivenEvents
from tests.rigs.ports import free_ports
from tests.rigs.report_archives import Archive, unpack

NAMES = ("n1", "n2", "n3")
KEY = "the cluster's own key"
BEGAN = float(int(time.time()) - 600)
"""The time of the entries that are written without one."""


@dataclass(frozen=True)
class Taken:
    """The exit code and the output of `pgregent report`."""

    code: int
    message: str
    path: Path

    @property
    def archive(self) -> Archive:
        return unpack(self.path.read_bytes())


class Agents:
    """Three members, of which n1 is the primary. Each has a file and a state directory at once; its
    agent answers after `serve`. Their DCS is an SQLite file."""

    def __init__(self, base: Path) -> None:
        self.base = base
        self.ports = dict(zip(NAMES, free_ports(len(NAMES)), strict=True))
        self.dcs_file = base / "dcs.sqlite"
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self._servers = AsyncExitStack()
        urls = {name: self.url(name) for name in NAMES}
        for name in NAMES:
            self.state_dir(name).mkdir(parents=True)
            self.write_file(name)
            me = Incarnation(name=name, id=f"{name}id")
            durable = Durable(incarnation=me, register=members.REGISTER, api_urls=urls)
            StateFile(self.state_dir(name)).save(durable)
            self.log(name, f"the log of {name}")

    def close(self) -> None:
        self._call(self._servers.aclose())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _call[T](self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def url(self, name: str) -> str:
        return f"http://127.0.0.1:{self.ports[name]}/patroni"

    def file(self, name: str) -> Path:
        return self.base / "nodes" / name / "agent.yml"

    def state_dir(self, name: str) -> Path:
        return self.base / "nodes" / name / "data.pgregent"

    def document(self, name: str) -> dict[str, Any]:
        roles = {"superuser": {"username": "postgres"}, "replication": {"username": "standby"}}
        return {
            "scope": "demo",
            "name": name,
            "local": {"path": str(self.dcs_file)},
            "restapi": {"listen": f"127.0.0.1:{self.ports[name]}"},
            "postgresql": {
                "listen": "127.0.0.1:5432",
                "data_dir": str(self.file(name).with_name("data")),
                "authentication": roles,
            },
            "pgregent": {"key": KEY},
        }

    def write_file(self, name: str, /, **sections: Any) -> None:
        """Write the member's file. The keys of `sections` are added to the usual ones."""
        self.file(name).write_text(yaml.safe_dump(merged(self.document(name), sections)))

    def append(self, name: str, file: str, *lines: Mapping[str, Any]) -> None:
        with (self.state_dir(name) / file).open("a") as opened:
            opened.writelines(json.dumps(line) + "\n" for line in lines)

    def log(self, name: str, text: str, at: float = BEGAN) -> None:
        self.append(name, "log.jsonl", {"ts": at, "level": "INFO", "text": text})

    def store(self, *, register: bytes = encode(members.REGISTER), dynamic: Any = None) -> None:
        """Create the DCS with these values."""

        async def put() -> None:
            dcs = await LocalDcs.open(self.dcs_file)
            await dcs.put("/service/demo/pgregent/register", register)
            await dcs.put("/service/demo/config", json.dumps(dynamic or {"ttl": 31}).encode())
            await dcs.close()

        self._call(put())

    def serve(
        self,
        *names: str,
        instead: Iterable[web.RouteDef] | None = None,
        events: Iterable[Any] = (),
        environ: Mapping[str, str] | None = None,
        why: str = "",
        **of_node: Any,
    ) -> None:
        """Start these members' agents. `instead` replaces the report's route. With `why`, they give
        that as the reason for their state, and as a problem."""
        for name in names:
            subject = members.node(self._state(name, why), **of_node)
            config = load(self.file(name), environ or {}).config
            report = SignedReport(
                derive_keys(config.secrets),
                lambda config=config: config,
                lambda name=name: load(self.file(name), environ or {}),
            )
            routes = [
                *status.routes(subject, ProcessIds),
                *Events(subject, GivenEvents(events), None).routes(),
                *(report.routes() if instead is None else instead),
            ]
            self._call(self._listen(routes, self.ports[name]))

    def _state(self, name: str, why: str) -> State:
        me = Incarnation(name=name, id=f"{name}id")
        state = members.primary() if name == "n1" else members.standby(me)
        for other, peer in state.peers.items():
            assert peer.record
            peer.record = replace(peer.record, api_url=self.url(other))
        if why:
            problem = Problem(kind="archive_failing", text=why)
            state.postgres = replace(state.postgres, problems=(problem,))
            state.why = why
        return state

    async def _listen(self, routes: Iterable[web.RouteDef], port: int) -> None:
        runner = web.AppRunner(server.application([*routes], None), shutdown_timeout=0.01)
        await runner.setup()
        self._servers.push_async_callback(runner.cleanup)
        await web.TCPSite(runner, "127.0.0.1", port).start()

    def report(self, name: str = "n1", *options: str) -> Taken:
        """Run the command with this member's file."""
        return self.command("-c", str(self.file(name)), *options)

    def command(self, *options: str) -> Taken:
        path = self.base / f"{uuid4()}.tar.gz"
        words = ["report", "-o", str(path), *options]
        done = CliRunner().invoke(main, words, catch_exceptions=False)
        return Taken(done.exit_code, done.output, path)


def merged(below: Mapping[str, Any], above: Mapping[str, Any]) -> dict[str, Any]:
    inner = {
        key: merged(below[key], value)
        for key, value in above.items()
        if isinstance(value, dict) and isinstance(below.get(key), dict)
    }
    return {**below, **above, **inner}
