"""Tests how a real agent runs `bootstrap.post_bootstrap` in a new cluster."""

from pathlib import Path

from pgregent.postgres.connections import sql
from tests.member.agent.agent_post_bootstrap_helpers import serves
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.agents import Agent, Agents

PASSWORD = "the-superusers-own"


async def logged(agent: Agent, text: str, times: int = 1) -> None:
    async def so() -> bool:
        await agent.status()
        return agent.log.read_text().count(text) >= times

    await pg.eventually(text, so)


async def test_post_bootstrap_runs_once_and_its_failure_creates_no_cluster(
    bin_dir: Path, agents: Agents
) -> None:
    port, place = free_port(), agents.root / "script"
    place.mkdir()
    place.chmod(0o777)  # PostgreSQL's user writes into it.
    script, calls, environ = place / "fill.sh", place / "calls", place / "environ"
    psql = f'{bin_dir}/psql -X "$2" -v ON_ERROR_STOP=1'
    fill = f'echo "$@" >> {calls}\nenv >> {environ}\n{psql} -c "CREATE DATABASE app"\n'
    script.write_text(f"#!/bin/sh\n{fill}echo out of luck\nexit 3\n")
    script.chmod(0o755)
    agent = agents.start(
        "n1",
        free_port(),
        {
            "listen": f"127.0.0.1:{port}",
            "authentication": {
                "superuser": {"username": "postgres", "password": PASSWORD},
                "replication": {"username": "replicator", "password": "two"},
            },
        },
        local={"path": str(agents.root / "dcs.sqlite")},
        bootstrap={"dcs": {"synchronous_mode": True}, "post_init": f"{script} 'a word'"},
    )
    output = agent.file.parent / "data.pgregent" / "post_bootstrap.log"
    await logged(agent, f"{script} failed with exit code 3; its output is in {output}")
    assert output.read_text() == "CREATE DATABASE\nout of luck\n"
    assert output.stat().st_mode & 0o077 == 0
    await logged(
        agent, "post_bootstrap: the command failed or was interrupted; the cluster is not created"
    )
    expected = f"a word dbname=postgres user=postgres host=127.0.0.1 port={port}\n"
    assert calls.read_text() == expected
    assert not await serves(agent)

    data = agent.file.parent / "data"
    script.write_text(f"#!/bin/sh\n{fill}")
    data.rename(data.with_name("data.failed"))
    await pg.eventually("it serves", lambda: serves(agent))
    assert calls.read_text() == expected * 2
    assert "PGPASSFILE=" in environ.read_text()
    assert PASSWORD not in environ.read_text()
    server = sql.Server("127.0.0.1", port)
    await sql.close(
        await sql.connect(
            server, sql.Credentials(user="postgres", password=PASSWORD), dbname="app", timeout=5
        )
    )
    assert not list(data.glob("post_bootstrap.*"))
    assert not (output.parent / "post_bootstrap.pgpass").exists()
