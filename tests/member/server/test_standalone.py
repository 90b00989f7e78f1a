"""Tests that `pgregent adopt --standalone` makes a real server the first member of a cluster."""

import asyncio
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from pgregent.postgres.connections import sql
from tests.member.agent.agent_post_bootstrap_helpers import serves
from tests.member.server.datadir.from_backup_helpers import ROOT, ROWS, fail_over, run_query, start
from tests.rigs.cluster.command import run_cli
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.agents import Agents, _run
from tests.rigs.waiting import LIMIT_S

CLIENT = sql.Credentials(user="client", password="c")


@pytest.fixture
def alone(bin_dir: Path, agents: Agents) -> Iterator[pg.Pg]:
    """A freshly installed server that has not been started yet."""
    bin_dir, template, owner = pg.template_of(bin_dir)
    made = pg.Pg("alone", bin_dir, agents.root / "alone", owner)
    pg.copy_tree(template, made.data_dir)
    with (made.data_dir / "postgresql.conf").open("a") as file:
        file.write("unix_socket_directories = ''\nshared_buffers = 16MB\nwork_mem = 5MB\n")
        file.write(f"port = {made.port}\nmax_connections = 123\nwal_level = logical\n")
    try:
        yield made
    finally:
        made.stop()


async def test_a_standalone_server_gets_a_standby(agents: Agents, alone: pg.Pg) -> None:
    await alone.start()
    await alone.execute("CREATE TABLE public.t (t int)")
    await alone.execute("INSERT INTO public.t VALUES (1)")
    await alone.execute("CREATE ROLE client LOGIN PASSWORD 'c'")
    await alone.execute("GRANT SELECT ON public.t TO client")
    await alone.execute("CREATE ROLE \"root of all\" SUPERUSER LOGIN PASSWORD 'an''other \\ one'")
    here = {"listen": f"127.0.0.1:{alone.port}", "data_dir": str(alone.data_dir)}
    first = start(agents, "n1", {}, **here)
    # An agent that is started too soon refuses, and touches nothing.
    assert await asyncio.to_thread(first.process.wait, LIMIT_S) == 1
    assert "see `pgregent adopt --help`" in first.log.read_text()

    done = await asyncio.to_thread(run_cli, "adopt", "--standalone", str(first.file))
    assert done.code == 0, done.message
    again = await asyncio.to_thread(run_cli, "adopt", "--standalone", str(first.file))
    assert again.code == 0, again.message
    assert await alone.execute(ROWS) == [(1,)], "it serves until its agent starts"
    first.process = _run(first.file, first.log)
    await pg.eventually("n1 serves", lambda: serves(first))
    assert await run_query(first, ROWS, CLIENT) == [1]
    shown = [await run_query(first, q) for q in ("SHOW work_mem", "SHOW max_connections")]
    assert shown == [["5MB"], ["123"]]
    assert await run_query(first, "SHOW wal_level") == ["logical"]

    second = start(agents, "n2", {})
    await fail_over(first, second)
    assert await run_query(second, ROWS, CLIENT) == [1, 4]
    assert ROOT.password not in first.log.read_text() + done.message


async def test_unsuitable_servers_are_refused(agents: Agents, alone: pg.Pg) -> None:
    await alone.start()
    here = {"listen": f"127.0.0.1:{alone.port}", "data_dir": str(alone.data_dir)}
    agent = start(agents, "n1", {}, **here)
    assert await asyncio.to_thread(agent.process.wait, LIMIT_S) == 1

    async def refused(why: str) -> None:
        before = {path: path.stat().st_mtime_ns for path in alone.data_dir.glob("*.*")}
        done = await asyncio.to_thread(run_cli, "adopt", "--standalone", str(agent.file))
        assert (done.code, done.out) == (2, ""), done.message
        assert why in done.err
        assert before == {path: path.stat().st_mtime_ns for path in alone.data_dir.glob("*.*")}

    await refused("could not log in")
    alone.stop(signal.SIGKILL)
    await refused("PostgreSQL is neither running nor shut down cleanly")
    (alone.data_dir / "postgresql.conf").rename(alone.data_dir.parent / "postgresql.conf")
    await refused("found no postgresql.conf in")
