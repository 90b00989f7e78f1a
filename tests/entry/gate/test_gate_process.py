"""The gate's process between small servers: its signals, its restarts and systemd's store."""

import asyncio
import os
import signal
import socket
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest

from pgregent.common.adapters.listener.budget import CONNECTION_BYTES
from pgregent.core.errors import Refused
from pgregent.core.routing.route_reports import RouteReport
from pgregent.core.types.register import REPLACEMENT
from pgregent.entry.gate.main import STATUS_BUDGET_BYTES, GateOptions, load_tls
from tests.entry.gate.scripted_agent import ScriptedAgent, scripted_agent
from tests.entry.gate.sites import at, promoted, report, standby
from tests.entry.gate.stage import LOOPBACK, SSL_REQUEST, Fake, Raw, startup, within
from tests.rigs.cluster.command import clean_environment
from tests.rigs.ports import free_ports
from tests.rigs.waiting import eventually

pytestmark = pytest.mark.slow

PROGRAM = """
import fcntl, os, sys
from pathlib import PosixPath

if stored := os.environ.pop("STORED", "").split():  # Number them as systemd does.
    copies = [fcntl.fcntl(int(one), fcntl.F_DUPFD, 500) for one in stored]
    os.closerange(3, 500)
    for number, one in enumerate(copies, 3):
        os.dup2(one, number)
        os.close(one)
    os.environ.update(LISTEN_PID=str(os.getpid()), LISTEN_FDS=str(len(copies)))

from pgregent.entry.gate.main import GateOptions, run_gate

async def fail():
    raise RuntimeError("a job has failed")

async def finish():
    pass

run_gate({options!r}, [{job}])
"""


class Store:
    """Keeps descriptors as systemd does for a service."""

    def __init__(self, path: Path) -> None:
        self.variables = {"NOTIFY_SOCKET": str(path), "PGREGENT_GATE_USE_STORE": "1"}
        self.kept: dict[str, list[int]] = {}
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.sock.bind(str(path))

    def receive(self) -> None:
        text, descriptors, _, _ = socket.recv_fds(self.sock, 1000, 253)
        fields = dict(line.split("=") for line in text.decode().splitlines())
        if "FDSTOREREMOVE" in fields:
            descriptors = self.kept.pop(fields["FDNAME"], [])
        for one in descriptors:
            is_known = any(os.path.sameopenfile(one, other) for other in self.descriptors)
            if "FDSTORE" in fields and not is_known:
                self.kept.setdefault(fields["FDNAME"], []).append(one)
            else:
                os.close(one)

    @property
    def descriptors(self) -> list[int]:
        return [one for some in self.kept.values() for one in some]

    def close(self) -> None:
        asyncio.get_running_loop().remove_reader(self.sock)
        self.sock.close()
        for one in self.descriptors:
            os.close(one)


class Host:
    """Runs one gate after another on the same ports."""

    def __init__(self, folder: Path, exits: AsyncExitStack) -> None:
        self.folder, self.exits = folder, exits
        self.log, self.program = folder / "log", folder / "gate.py"
        self.port, self.read_only, self.status = free_ports(3)
        self.agents: list[ScriptedAgent] = []

    async def member(self, one: RouteReport) -> tuple[ScriptedAgent, Fake]:
        server = await Fake(one.member.host).start()
        self.exits.push_async_callback(server.stop)
        agent = await self.exits.enter_async_context(scripted_agent(at(server.address, one)))
        self.agents.append(agent)
        return agent, server

    def store(self) -> Store:
        store = Store(self.folder / "notify")
        asyncio.get_running_loop().add_reader(store.sock, store.receive)
        self.exits.callback(store.close)
        return store

    async def start(
        self, store: Store | None = None, job: str = "finish", **more: object
    ) -> asyncio.subprocess.Process:
        options = GateOptions(
            agents=tuple(one.url for one in self.agents),
            listen=(LOOPBACK, self.port),
            listen_read_only=(LOOPBACK, self.read_only),
            listen_status=(LOOPBACK, self.status),
            hold_timeout=600,
        )
        self.program.write_text(PROGRAM.format(options=replace(options, **more), job=job))
        stored: Sequence[int] = store.descriptors[::-1] if store else ()
        variables = {**store.variables, "STORED": " ".join(map(str, stored))} if store else {}
        with self.log.open("wb") as log:
            process = await asyncio.create_subprocess_exec(
                *(sys.executable, self.program),
                env=clean_environment(**variables),
                stderr=log,
                pass_fds=stored,
            )
        self.process = process
        self.exits.push_async_callback(process.wait)
        self.exits.callback(lambda: process.returncode is None and process.kill())
        return process

    async def logged(self, text: str, times: int = 1) -> None:
        def is_logged() -> bool:
            found = self.log.read_text()
            assert self.process.returncode is None and "Traceback" not in found, found
            return found.count(text) >= times

        await eventually(f"the gate logs {text!r}", is_logged)

    async def client(self, port: int = 0, first: bytes = startup()) -> Raw:
        await self.logged("listening", 2)
        reader, writer = await asyncio.open_connection(LOOPBACK, port or self.port)
        self.exits.callback(writer.close)
        writer.write(first)
        return Raw(reader, writer)

    async def session(self, server: str) -> Raw:
        client = await self.client()
        assert await client.welcome() == server
        return client

    async def metrics(self) -> str:
        with suppress(aiohttp.ClientError):
            async with aiohttp.request("GET", f"http://{LOOPBACK}:{self.status}/metrics") as answer:
                return await answer.text()
        assert self.process.returncode is None, self.log.read_text()
        return ""

    async def stop(self, number: int) -> None:
        self.process.send_signal(number)
        assert await within(self.process.wait()) == 0, self.log.read_text()
        assert "Traceback" not in self.log.read_text()


@pytest.fixture
async def host(tmp_path: Path) -> AsyncIterator[Host]:
    async with AsyncExitStack() as exits:
        yield Host(tmp_path, exits)


async def test_sigterm_waits_for_the_sessions_and_sigint_does_not(host: Host) -> None:
    await host.member(report("a1"))
    process = await host.start(drain_s=600)
    client = await host.session("a1")
    process.terminate()
    await host.logged("waiting up to")
    assert await client.echoes()
    client.writer.close()
    assert await within(process.wait()) == 0
    await host.start(drain_s=600)
    client = await host.session("a1")
    await host.stop(signal.SIGINT)
    assert await client.closed()


async def test_a_job_that_fails_ends_the_gate(host: Host) -> None:
    process = await host.start(job="fail")
    assert await within(process.wait()) == 1
    assert "a job has failed" in host.log.read_text()


async def test_sigusr1_keeps_the_sessions_and_waits_for_a_program_that_works(host: Host) -> None:
    agent, _ = await host.member(report("a1"))
    process = await host.start()
    client = await host.session("a1")
    program = host.program.read_text()
    host.program.write_text("raise SystemExit('first line\\nhalf installed')")
    process.send_signal(signal.SIGUSR1)
    await host.logged("exit code 1: half installed")
    host.program.write_text(program)
    agent.status = 503
    process.send_signal(signal.SIGUSR1)
    await host.logged("continuing 1 sessions")
    assert await client.echoes()
    await host.session("a1")
    await host.stop(signal.SIGINT)


async def test_systemds_store_keeps_the_ports_the_sessions_and_the_cluster(host: Host) -> None:
    first, server = await host.member(report("a1"))
    second, other = await host.member(standby("b1"))
    store = host.store()
    await host.start(store)
    await host.logged("(term 1)")
    first.report = at(server.address, report("a1", seq=2, term=2))
    await host.logged("(term 2)")  # By now it has served beside the standby cluster.
    client = await host.session("a1")
    await host.stop(signal.SIGTERM)
    _, queued = await asyncio.open_connection(LOOPBACK, host.port)
    queued.close()
    second.report = at(other.address, promoted("b1", REPLACEMENT))
    await host.start(store)
    await host.logged("more than one cluster")
    assert await client.echoes(), "the restart has ended a drill"
    server.writers.pop().close()
    assert await client.closed(), "the store has kept a copy of the socket"
    await host.stop(signal.SIGTERM)


async def test_a_gate_that_starts_knows_from_its_file_what_was_replaced(host: Host) -> None:
    state = host.folder / "state"
    await host.member(replace(report("a1"), hold_timeout=0.5))
    second, _ = await host.member(replace(promoted("b1", REPLACEMENT), hold_timeout=0.25))
    await host.start(state_file=state)
    await host.session("b1")
    await eventually("it is saved", lambda: state.exists() and "is_following" in state.read_text())
    await eventually("both are saved", lambda: '"a1"' in state.read_text())
    await host.stop(signal.SIGINT)
    second.status = 503
    await host.start(state_file=state, hold_timeout=None)
    await host.logged("was replaced")
    error = await within((await host.client()).reader.read())
    assert b"was replaced" in error and b"0.25 s" in error


async def test_a_sidecar_opens_its_ports_when_an_agent_has_answered(host: Host) -> None:
    agent, _ = await host.member(report("a1", electing=True))
    agent.report, joined = None, agent.report
    for stops in (True, False):
        await host.start(awaits_agent=True)
        await host.logged("not joined")
        await eventually("the status port is open", host.metrics)
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(LOOPBACK, host.port)
        if stops:
            await host.stop(signal.SIGTERM)
    agent.report = joined
    await host.logged("listening")


async def test_the_gates_number_spreads_readers_and_a_silent_member_gets_none(host: Host) -> None:
    first, _ = await host.member(report("a1"))
    first.number = "1"
    members = [await host.member(report(name, "a1")) for name in ("a2", "a3")]
    members.sort(key=lambda member: member[1].address)
    (_, lower), (agent, higher) = members
    lower.behaviour = higher.behaviour = "takes TLS"
    await host.start()

    async def goes_to(server: Fake) -> bool:
        before = server.received.count(SSL_REQUEST)
        client = await host.client(host.read_only, SSL_REQUEST)
        await client.until(b"S")
        client.writer.close()
        return server.received.count(SSL_REQUEST) > before

    await host.session("a1")
    await eventually("it prefers the second standby", lambda: goes_to(higher), every=0.1)
    agent.status = 503
    agent.streams.clear()
    await eventually("it uses the other", lambda: goes_to(lower))


def test_the_options_name_each_scope_and_the_file_that_is_wrong(tmp_path: Path) -> None:
    options = GateOptions(agents=(), listen=(LOOPBACK, 0), listen_read_only=None)
    assert replace(options, scope=" one, two,").scopes == ["one", "two"]
    (tmp_path / "notes").write_text("mine")
    with pytest.raises(Refused, match=r"--cacert.*invalid content"):
        load_tls(replace(options, cacert=tmp_path / "notes"))
    with pytest.raises(Refused, match=r"--cert.*No such file"):
        load_tls(replace(options, cert=tmp_path / "missing"))


async def test_the_status_port_drops_its_oldest_idle_connection(host: Host) -> None:
    await host.member(report("a1"))
    await host.start()
    oldest = await host.client(host.status, b"")
    for _ in range(STATUS_BUDGET_BYTES // CONNECTION_BYTES):
        await host.client(host.status, b"")
    assert (await within(oldest.reader.read())).startswith(b"HTTP/1.1 503 ")
    assert "pgregent_gate_sessions" in await host.metrics()
