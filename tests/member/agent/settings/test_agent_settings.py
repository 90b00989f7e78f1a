"""Tests the effects of a member's configuration file by observing real agents from outside."""

import asyncio
import json
import os
import re
import signal
import socket
from typing import Any

import psycopg
import pytest
import yaml

from pgregent.common.adapters.dcs.local import LocalDcs
from pgregent.member.config.lockfile import hold_lock
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.agents import Agents


async def test_namespace_connect_addresses_and_log_level(agents: Agents) -> None:
    """The keys are under the namespace, and the connect_addresses are published."""
    file, rest, port = agents.root / "dcs.sqlite", free_port(), free_port()
    agent = agents.start(
        "n1",
        rest,
        {"listen": f"127.0.0.1:{port}", "connect_address": f"localhost:{port}"},
        restapi={"listen": f"127.0.0.1:{rest}", "connect_address": f"localhost:{rest}"},
        local={"path": str(file)},
        namespace="/db/prod",
        log={"level": "debug"},
        tags={"nosync": True, "zone": "a"},
    )

    async def serves() -> bool:
        await agent.status()
        return (await agent.get("/primary"))[0] == 200

    await pg.eventually("it serves", serves)
    api_url = f"http://localhost:{rest}/patroni"
    dcs = await LocalDcs.open(file)
    try:
        values = await dcs.read("/")
    finally:
        await dcs.close()
    own = "/db/prod/demo/pgregent"
    assert set(values) == {"/db/prod/demo/config", f"{own}/register", f"{own}/members/n1"}
    record = json.loads(values[f"{own}/members/n1"].value)
    assert (record["host"], record["port"], record["api_url"]) == ("localhost", port, api_url)

    _, cluster = await agent.get("/cluster")
    (member,) = cluster["members"]
    assert (member["host"], member["port"], member["api_url"]) == ("localhost", port, api_url)
    assert member["tags"] == {"nosync": True, "zone": "a"}
    assert re.search(r" DEBUG Initdb took \d+ ms$", agent.log.read_text(), re.MULTILINE)


@pytest.mark.needs("root")  # For Debian's socket directory.
async def test_a_patroni_file_creates_the_same_cluster_as_patroni(
    agents: Agents,
) -> None:
    """The exception is that a local user needs a password."""
    port, file = free_port(), agents.root / "dcs.sqlite"
    agent = agents.start(
        "n1",
        free_port(),
        {
            "listen": f"127.0.0.1:{port}",
            "parameters": {"shared_buffers": "16MB", "stats_temp_directory": "/nowhere"},
        },
        local={"path": str(file)},
        bootstrap={
            "method": "initdb",
            "users": {"admin": {"password": "s3cret", "options": ["createdb"]}},
            "pg_hba": ["host replication replicator 10.0.0.0/8 scram-sha-256"],
        },
    )

    async def serves() -> bool:
        return (await agent.get("/primary"))[0] == 200

    await pg.eventually("it serves", serves)
    address = f"host=127.0.0.1 port={port} user=postgres dbname=postgres"
    with pytest.raises(psycopg.OperationalError, match="no password"):
        await psycopg.AsyncConnection.connect(address)
    conn = await psycopg.AsyncConnection.connect(address, password="one")
    (row,) = await (await conn.execute("SHOW max_slot_wal_keep_size")).fetchall()
    await conn.close()
    assert row == ("-1",)
    log = agent.log.read_text()
    assert "stats_temp_directory: no effect: the installed PostgreSQL does not" in log
    assert "bootstrap.users: no effect" in log and "s3cret" not in log
    _, config = await agent.get("/config")
    assert "pg_hba" not in config["postgresql"]
    lines = (agents.root / "n1" / "data" / "pg_hba.conf").read_text().splitlines()
    assert "host replication replicator 10.0.0.0/8 scram-sha-256" in lines
    assert not [line for line in lines if line.endswith("trust")]


async def test_a_changed_listen_applies_at_the_next_server_start(agents: Agents) -> None:
    """Until then, the next agent uses and publishes the address the server was started with."""
    old, new = free_port(), free_port()
    agent = agents.start(
        "n1",
        free_port(),
        {"listen": f"127.0.0.1:{old}", "connect_address": f"localhost:{old}"},
        local={"path": str(agents.root / "dcs.sqlite")},
    )

    async def serves_at(host: str, port: int) -> bool:
        status = await agent.status()
        published = [(m["host"], m["port"]) for m in status["members"]] if status else []
        return (await agent.get("/primary"))[0] == 200 and published == [(host, port)]

    await pg.eventually("it serves", lambda: serves_at("localhost", old))
    postmaster = (await agent.status())["processes"]["postmaster"]
    await agent.replace(listen=f"127.0.0.2:{new}", connect_address=f"127.0.0.2:{new}")
    await pg.eventually("the next agent serves", lambda: serves_at("localhost", old))
    assert (await agent.status())["processes"]["postmaster"] == postmaster
    assert await agent.post("/restart") == (200, "restarted successfully")
    await pg.eventually("it has moved", lambda: serves_at("127.0.0.2", new))


def closed_port() -> socket.socket:
    """Bound and not listening: whoever connects is refused, and nobody else gets it."""
    sock = socket.socket()
    sock.bind(("127.0.0.1", 0))
    return sock


async def test_members_find_each_other_by_peers(agents: Agents) -> None:
    """While the DCS does not answer. One of them logs errors only."""
    with closed_port() as sock:
        zookeeper = {"hosts": [f"127.0.0.1:{sock.getsockname()[1]}"]}
        ports = {"n1": free_port(), "n2": free_port()}
        for name, other, level in (("n1", "n2", "error"), ("n2", "n1", "info")):
            agents.start(
                name,
                ports[name],
                {},
                zookeeper=zookeeper,
                log={"level": level},
                pgregent={"peers": {other: f"127.0.0.1:{ports[other]}"}},
            )

        async def both_known() -> bool:
            found = [await agent.status() for agent in agents.made]
            names = [{m["name"] for m in status["members"]} for status in found if status]
            return names == [{"n1", "n2"}, {"n1", "n2"}]

        await pg.eventually("each knows both", both_known)
        found = await agents.made[0].status()
        assert not found["dcs"]["ok"]
        assert [m["api_url"] for m in found["members"]] == [
            f"http://127.0.0.1:{ports[name]}/patroni" for name in ("n1", "n2")
        ]
        quiet, usual = agents.made
        assert "INFO" in usual.levels()
        assert quiet.levels() <= {"ERROR", "CRITICAL"}


async def test_a_configuration_directory_is_reloaded(agents: Agents) -> None:
    """An added file redirects the agent's log; a file with an error changes nothing."""
    with closed_port() as sock:
        agent = agents.start(
            "n1",
            free_port(),
            {},
            by_directory=True,
            zookeeper={"hosts": [f"127.0.0.1:{sock.getsockname()[1]}"]},
        )

        async def answers() -> bool:
            return await agent.status() is not None

        await pg.eventually("it answers", answers)
        place = agent.file.parent
        log = {"type": "json", "dir": str(place), "static_fields": {"app": "db"}}
        (place / "more.yml").write_text(yaml.safe_dump({"log": log, "tags": {"rack": 3}}))
        agent.process.send_signal(signal.SIGHUP)
        file = place / "pgregent.log"

        def lines() -> list[Any]:
            return [json.loads(line) for line in file.read_text().splitlines()]

        async def logged(text: str) -> bool:
            return file.exists() and any(text in line["message"] for line in lines())

        await pg.eventually("it was read", lambda: logged("reloaded the configuration"))
        assert {line["app"] for line in lines()} == {"db"}
        (place / "more.yml").write_text("log: {level: loud}")
        agent.process.send_signal(signal.SIGHUP)
        await pg.eventually(
            "it is refused", lambda: logged(f"{place}/more.yml:1: log.level: found")
        )


@pytest.mark.needs("root")
async def test_a_data_dir_that_is_a_mount_point_is_reported_at_start(agents: Agents) -> None:
    """And not only when the member has to be cloned."""
    with pg.small_disk(agents.root / "disk", 1) as disk:
        local = {"path": str(agents.root / "dcs.sqlite")}
        agent = agents.start("n1", free_port(), {"data_dir": str(disk)}, local=local)
        await pg.eventually(
            "the warning is logged",
            lambda: (
                f"WARNING postgresql.data_dir: {disk} is a mount point" in agent.log.read_text()
            ),
        )
        await agent.stop()


async def test_a_config_dir_that_another_member_uses_is_refused(agents: Agents) -> None:
    """The other member's files would set this member's synchronous standbys."""
    folder = agents.root / "conf"
    folder.mkdir()
    lock = hold_lock(folder / "pgregent.lock")
    try:
        local = {"path": str(agents.root / "dcs.sqlite")}
        agent = agents.start("n1", free_port(), {"config_dir": str(folder)}, local=local)
        assert await asyncio.to_thread(agent.process.wait, 30) == 2
    finally:
        lock.release()
    assert f"process {os.getpid()} holds {folder}/pgregent.lock" in agent.log.read_text()
    assert not (agent.file.parent / "data").exists()
