"""Tests a real HAProxy with pgregent's configuration and watcher. In most tests, small TCP servers
stand in for PostgreSQL."""

import asyncio
import signal
import socket
import struct
import subprocess
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from pgregent.core.errors import Refused
from pgregent.core.types.observation import PgState
from pgregent.entry.haproxy import Entry, Node, render
from tests.entry.haproxy.haproxy_helpers import (
    DOWN,
    LOOPBACK,
    STOPPING,
    Member,
    ask,
    cluster,
    connect,
    end,
    folder,
)
from tests.rigs.postgresql.pg import Pg, Servers, servers_of
from tests.rigs.waiting import LIMIT_S, eventually

__all__ = ["cluster", "folder"]


pytestmark = pytest.mark.needs("haproxy")


# The watch


async def test_sessions_end_at_the_election_and_new_ones_wait_for_the_barrier(cluster):
    await cluster.ready()
    session = await connect(cluster.entry.port)
    assert session.name == "n1"
    cluster.one.publish(serving=False)
    cluster.elect()
    await session.ended()
    # Its check goes on to say 200, and the new one's still says 503.
    greeted = cluster.one.greeted
    held = [asyncio.create_task(connect(cluster.entry.port)) for _ in range(200)]
    await asyncio.sleep(1.5)
    assert not any(task.done() for task in held)
    cluster.open()
    clients = await asyncio.gather(*held)
    assert [client.name for client in clients] == ["n2"] * 200
    assert cluster.one.greeted == greeted


@pytest.mark.timing
async def test_no_session_ever_reaches_the_old_primary(cluster):
    await cluster.ready()
    names: list[str] = []
    stop = asyncio.Event()

    async def probe() -> None:
        while not stop.is_set():
            names.append(await ask(cluster.entry.port))

    clients = [asyncio.create_task(probe()) for _ in range(4)]
    await eventually("clients are served", lambda: len(names) > 50)
    session = await connect(cluster.entry.port)
    cluster.elect()
    await session.ended()
    # Past HAProxy: its greeting comes after those of all who connected before.
    await ask(cluster.one.port)
    greeted = cluster.one.greeted
    # Longer than the checks need to come round, and than the watcher's state lasts.
    await asyncio.sleep(3)
    cluster.open()
    count = len(names)
    await eventually("clients are served again", lambda: len(names) > count + 50)
    stop.set()
    await asyncio.gather(*clients)
    assert cluster.one.greeted == greeted
    assert names[-20:] == ["n2"] * 20


async def test_a_pause_in_the_same_term_holds_new_sessions_and_keeps_the_old(cluster):
    await cluster.ready()
    session = await connect(cluster.entry.port)
    cluster.one.publish(serving=False)
    await cluster.has_state("n1", STOPPING)
    held = asyncio.create_task(connect(cluster.entry.port))
    await asyncio.sleep(0.5)
    assert session.open() and not held.done()
    cluster.one.publish(serving=True)
    assert (await held).name == "n1"
    assert session.open()
    # The same member in another term is another primary.
    cluster.one.publish(register=cluster.register(2, cluster.one))
    await session.ended()
    await cluster.settled("n1", watched=True)
    assert await ask(cluster.entry.port) == "n1"


async def test_a_restarted_haproxy_gets_the_states_again(cluster):
    await cluster.ready()
    cluster.elect()
    cluster.open()
    await cluster.settled("n2", watched=True)
    # By the checks it would still be member one.
    assert cluster.haproxy is not None
    end(cluster.haproxy)
    cluster.start_haproxy()
    await cluster.settled("n2", watched=True)
    assert await ask(cluster.entry.port) == "n2"


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
async def test_when_the_watcher_ends_the_checks_take_over(cluster, number):
    """Regardless of the watcher's last state: here, that no member serves."""
    await cluster.ready()
    cluster.elect()
    await cluster.has_state("n1", DOWN)
    assert cluster.watch is not None
    end(cluster.watch, number)
    cluster.one.answers["primary"] = 503
    cluster.two.answers["primary"] = 200
    assert await ask(cluster.entry.port) == "n2"
    # And back: a session is cut by the checks too.
    await cluster.settled("n2")
    session = await connect(cluster.entry.port)
    cluster.two.answers["primary"] = 503
    await session.ended()
    cluster.one.answers["primary"] = 200
    assert await ask(cluster.entry.port) == "n1"


async def test_a_watcher_without_agents_defers_to_the_checks(cluster):
    await cluster.ready()
    for member in (cluster.one, cluster.two):
        await member.channel.close()
    await cluster.settled("n1")
    assert await ask(cluster.entry.port) == "n1"


async def test_a_starting_watcher_closes_no_session(cluster):
    """Even if it receives one member's record before the other's."""
    await cluster.ready(watched=False)
    await cluster.settled("n2", listener="replica")
    writer, reader = await connect(cluster.entry.port), await connect(cluster.entry.ro_port)
    await cluster.two.channel.close()
    cluster.start_watch()
    await eventually("it misses member two", lambda: "n2 at 127.0.0.1" in cluster.log())
    await cluster.two.channel.start()
    await cluster.settled("n1", watched=True)
    await cluster.settled("n2", listener="replica", watched=True)
    assert (writer.name, reader.name) == ("n1", "n2")
    assert writer.open() and reader.open()


async def test_readers_go_to_standbys_and_else_to_the_primary(cluster):
    await cluster.ready()
    assert await ask(cluster.entry.ro_port) == "n2"
    reader = await connect(cluster.entry.ro_port)
    cluster.one.publish(lagging=("n2",))
    await cluster.servers_up("replica", set())
    async with asyncio.timeout(
        LIMIT_S
    ):  # The watcher's next command makes HAProxy forget this host.
        while await ask(cluster.entry.ro_port) != "n1":
            pass
    cluster.two.publish(streaming=False)
    cluster.one.publish(lagging=())
    assert await ask(cluster.entry.ro_port) == "n1"
    cluster.one.publish(serving=False)
    await cluster.settled("n2", listener="replica", watched=True)
    assert await ask(cluster.entry.ro_port) == "n2"
    assert reader.open()
    cluster.two.publish(state=PgState.STOPPED)
    await reader.ended()


async def test_readers_go_to_the_watchers_site(cluster):
    both = cluster.register(1, cluster.one)
    for member, site in ((cluster.one, "a"), (cluster.two, "b")):
        member.answers["replica"] = 200
        member.publish(register=both, streaming=True, site=site)
    cluster.start_haproxy()
    cluster.start_watch("b")
    await cluster.servers_up("replica", {"n2"})
    cluster.two.publish(streaming=False)
    await cluster.servers_up("replica", {"n1"})
    reader = await connect(cluster.entry.ro_port)
    cluster.two.publish(streaming=True)
    await cluster.servers_up("replica", {"n2"})
    async with asyncio.timeout(LIMIT_S):
        while await ask(cluster.entry.ro_port) != "n2":
            pass
    assert reader.name == "n1" and reader.open()


async def test_the_watcher_logs_its_errors(cluster):
    cluster.begin()
    cluster.start_haproxy("global\n stats socket " + cluster.entry.socket + " level admin\n")
    cluster.start_watch()
    await eventually(
        "the wrong file is told", lambda: "check that haproxy.cfg was generated" in cluster.log()
    )
    await cluster.one.stop_agent()
    await eventually("the absent agent is told", lambda: "n1 at 127.0.0.1" in cluster.log())


# The checks alone


async def test_checks_alone_fail_over(cluster):
    await cluster.ready(watched=False)
    session = await connect(cluster.entry.port)
    cluster.one.answers["primary"] = 503
    await session.ended()
    held = [asyncio.create_task(ask(cluster.entry.port)) for _ in range(200)]
    await asyncio.sleep(1.5)
    cluster.two.answers["primary"] = 200
    assert await asyncio.gather(*held) == ["n2"] * 200


@pytest.mark.timing
async def test_an_agent_that_is_restarted_cuts_no_session_and_one_that_is_gone_does(cluster):
    await cluster.ready(watched=False)
    session = await connect(cluster.entry.port)
    await cluster.one.stop_agent()
    await cluster.has_state("n1", STOPPING)
    await cluster.one.start_agent()
    await cluster.settled("n1")
    assert session.open()
    await cluster.one.stop_agent()
    await session.ended()


class Names(asyncio.DatagramProtocol):
    """A name service that knows one address for every name, or none."""

    address = ""

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        question = data[12 : data.index(b"\0", 12) + 5]
        known = self.address and question.endswith(b"\0\0\1\0\1")
        flags, answers = (0x8180, 1) if known else (0x8183, 0)
        head = data[:2] + struct.pack("!5H", flags, 1, answers, 0, 0)
        answer = b"\xc0\x0c" + struct.pack("!HHIH", 1, 1, 1, 4) if known else b""
        address = socket.inet_aton(self.address) if known else b""
        self.transport.sendto(head + question + answer + address, addr)


async def test_a_name_that_is_unknown_at_the_start_and_moves_later(cluster):
    cluster.begin()
    loop = asyncio.get_running_loop()
    transport, names = await loop.create_datagram_endpoint(Names, local_addr=(LOOPBACK, 0))
    port = transport.get_extra_info("sockname")[1]
    moved = Member("moved", cluster.two.port, cluster.two.api_port, time.time())
    try:
        one, two = cluster.nodes
        late = replace(two, host="late.invalid", api_host="late.invalid")
        text = render([one, late], cluster.entry)
        cluster.start_haproxy(text.replace("parse-resolv-conf", f"nameserver t 127.0.0.1:{port}"))
        await cluster.settled("n1")
        assert await ask(cluster.entry.port) == "n1"
        cluster.one.answers["primary"], cluster.two.answers["primary"] = 503, 200
        names.address = LOOPBACK
        await cluster.settled("n2")
        assert await ask(cluster.entry.port) == "n2"
        # The container is gone, its name too; it comes back elsewhere.
        names.address = ""
        await cluster.two.stop()
        moved.answers["primary"] = 200
        await moved.start(host="127.0.0.2")
        names.address = "127.0.0.2"
        assert await ask(cluster.entry.port) == "moved"
    finally:
        transport.close()
        await moved.stop()


async def test_statistics_on_each_port(cluster):
    await cluster.ready(watched=False)
    async with aiohttp.ClientSession() as session:
        for port in cluster.entry.stats_ports:
            async with session.get(f"http://{LOOPBACK}:{port}/;csv") as answer:
                text = await answer.text()
                assert answer.status == 200
                assert "primary,n1," in text and "replica,n2," in text


async def test_a_client_is_held_as_long_as_asked(cluster):
    cluster.entry = replace(cluster.entry, hold=1.0)
    cluster.start_haproxy()
    await eventually("HAProxy starts", lambda: Path(cluster.entry.socket).exists())
    await cluster.has_state("n1", DOWN)
    began = time.monotonic()
    assert await ask(cluster.entry.port) == ""
    assert time.monotonic() - began > 0.8 * cluster.entry.hold


# Sessions


async def test_a_hosts_sessions_and_cancel_requests_go_to_one_standby(cluster):
    """A cancel request is a connection like any other, and has to reach the session's server."""
    cluster.one.answers["replica"] = cluster.two.answers["replica"] = 200
    cluster.start_haproxy()
    await cluster.servers_up("replica", {"n1", "n2"})
    port, hosts = cluster.entry.ro_port, [f"127.0.0.{number}" for number in range(2, 26)]
    first = await asyncio.gather(*(connect(port, host=host) for host in hosts * 2))
    homes = {host: {first[i].name, first[i + len(hosts)].name} for i, host in enumerate(hosts)}
    assert all(len(names) == 1 for names in homes.values())
    assert set.union(*homes.values()) == {"n1", "n2"}
    # While one is away, its clients begin sessions on the other, and are to stay there.
    cluster.one.answers["replica"] = 503
    await cluster.servers_up("replica", {"n2"})
    assert {await ask(port, host=host) for host in hosts} == {"n2"}
    cluster.one.answers["replica"] = 200
    await cluster.servers_up("replica", {"n1", "n2"})
    assert {await ask(port, host=host) for host in hosts} == {"n2"}


async def test_a_standby_that_rejects_connections_is_skipped(cluster):
    """Though it counts as up, and is the one that its clients' host stays with."""
    cluster.one.answers["replica"] = cluster.two.answers["replica"] = 200
    cluster.start_haproxy()
    await cluster.servers_up("replica", {"n1", "n2"})
    port, hosts = cluster.entry.ro_port, [f"127.0.0.{number}" for number in range(2, 26)]
    assert {await ask(port, host=host) for host in hosts} == {"n1", "n2"}
    cluster.one._server.close()
    assert {await ask(port, host=host) for host in hosts} == {"n2"}


async def test_readers_leave_the_primary_when_a_standby_is_there(cluster):
    cluster.one.answers["primary"] = 200
    cluster.start_haproxy()
    await cluster.settled("n1")
    await cluster.servers_up("replica", set())
    assert await ask(cluster.entry.ro_port) == "n1"
    cluster.two.answers["replica"] = 200
    await cluster.servers_up("replica", {"n2"})
    assert await ask(cluster.entry.ro_port) == "n2"


async def test_a_silent_session_is_not_cut(cluster):
    cluster.begin()
    # Half an hour takes a second here.
    cluster.start_haproxy(render(cluster.nodes, cluster.entry).replace("30m", "1s"))
    await cluster.settled("n1")
    session = await connect(cluster.entry.port)
    with pytest.raises(TimeoutError):
        await session.ended(3)


async def test_keepalives_match_those_of_the_gate(cluster):
    await cluster.ready(watched=False)
    session = await connect(cluster.entry.port)
    ours = session.writer.get_extra_info("sockname")[1]
    # sl, local, remote, state, queues, timer ("02" is keepalive) and when it ends, in 1/100 s.
    lines = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    ends = (f":{cluster.entry.port:04X}", f":{ours:04X}")
    (timer,) = [s[5] for s in lines if (s[1][-5:], s[2][-5:]) == ends]
    assert timer.startswith("02:") and int(timer[3:], 16) <= 1000


async def test_clients_with_ipv6(cluster):
    cluster.entry = replace(cluster.entry, ipv6=True)
    await cluster.ready(watched=False)
    await cluster.settled("n2", listener="replica")
    for host in ("::1", LOOPBACK):
        assert await ask(cluster.entry.port, host=host, to=host) == "n1"
        assert await ask(cluster.entry.ro_port, host=host, to=host) == "n2"


async def test_a_file_of_the_first_release_works_with_this_watcher(cluster):
    """A haproxy.cfg of version 0.1.0 stays in place when pgregent is upgraded."""
    one, two, entry = cluster.one, cluster.two, cluster.entry
    text = (Path(__file__).parent / "haproxy_first_release.cfg").read_text()
    ports = {"ONE": one.port, "TWO": two.port, "API1": one.api_port, "API2": two.api_port}
    ports |= {"RW": entry.port, "RO": entry.ro_port, "CHECK": entry.check_port}
    for word, value in {**ports, "STATS": entry.stats_ports[0], "SOCKET": entry.socket}.items():
        text = text.replace(f"@{word}@", str(value))
    cluster.begin()
    cluster.start_haproxy(text)
    cluster.start_watch()
    await cluster.settled("n1", watched=True)
    session = await connect(entry.port)
    cluster.elect()
    await session.ended()
    held = asyncio.create_task(ask(entry.port))
    await asyncio.sleep(0.3)
    assert not held.done()
    cluster.open()
    assert await held == "n2"
    assert "check that haproxy.cfg was generated" not in cluster.log()


# What is refused


def test_haproxy_accepts_every_form(folder: Path):
    nodes = [
        Node(name="a.b-c_1", host="::1", port=5432, api_host="::1", api_port=8008),
        Node(name="pg-slave", host="pg-slave", port=5432, api_host="pg-slave", api_port=8008),
        Node(name="hold", host="10.0.0.1", port=5432, api_host="10.0.0.1", api_port=8008),
        Node(name="here", host="localhost", port=5432, api_host="localhost", api_port=8008),
    ]
    listen = ("192.0.2.10", "2001:db8::10", "::1")
    entry = Entry(listen=listen, stats_ports=(7000, 6000), socket="127.0.0.1:9999", hold=0)
    config = folder / "haproxy.cfg"
    config.write_text(render(nodes, entry))
    checked = subprocess.run(
        ["haproxy", "-c", "-f", str(config)],
        capture_output=True,
        text=True,
        timeout=LIMIT_S,
        check=False,
    )
    assert checked.returncode == 0, checked.stderr
    assert "server here localhost:5432 check " in config.read_text()
    complaints = [s for s in checked.stderr.splitlines() if "WARN" in s or "ALERT" in s]
    assert all("could not resolve address" in s for s in complaints)


@pytest.mark.parametrize(
    ("nodes", "entry", "why"),
    [
        ([], Entry(), "no members given"),
        (
            [Node(name="a", host="h", port=1, api_host="h", api_port=2)],
            Entry(ro_port=5432),
            "port 5432 is already used by --port",
        ),
        (
            [Node(name="a", host="h", port=1, api_host="h", api_port=2)],
            Entry(hold=700),
            "found 700, expected 0 to 600",
        ),
        (
            [Node(name="a", host="h", port=1, api_host="h", api_port=2)],
            Entry(socket="x.sock"),
            "found 'x.sock'",
        ),
        (
            [Node(name="a", host="h", port=1, api_host="h", api_port=2)],
            Entry(socket="/a b"),
            "without spaces",
        ),
        (
            [Node(name="a", host="h,i", port=1, api_host="h", api_port=2)],
            Entry(),
            "a: found the address 'h,i'",
        ),
    ],
)
def test_what_haproxy_would_not_start_with(nodes, entry, why):
    with pytest.raises(Refused, match=why):
        render(nodes, entry)


@pytest.fixture
def servers(bin_dir: Path) -> Iterator[Servers]:
    with servers_of(bin_dir) as made:
        yield made


async def test_postgresql_through_haproxy(servers, cluster):
    one, two = await servers.primary("p1"), await servers.primary("p2")
    for member, pg in ((cluster.one, one), (cluster.two, two)):
        member.port = pg.port
        member.publish(port=pg.port)
        await pg.execute(f"CREATE TABLE {pg.name} ()")
    await cluster.ready()
    # As a client of the entry point.
    client = Pg("entry", one.bin_dir, one.data_dir, one.owner, cluster.entry.port)
    tables = "SELECT relname FROM pg_class WHERE relname IN ('p1', 'p2')"
    assert await client.execute(tables) == [("p1",)]
    cluster.elect()
    await cluster.has_state("n1", DOWN)
    held = asyncio.create_task(client.execute(tables))
    await asyncio.sleep(0.3)
    assert not held.done()
    cluster.open()
    assert await held == [("p2",)]
