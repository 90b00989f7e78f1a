"""Helpers that test_from_backup.py shares with other tests."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, LiteralString

import yaml

from pgregent.postgres.connections import sql
from tests.member.agent.agent_post_bootstrap_helpers import serves
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.agents import Agent, Agents
from tests.rigs.postgresql.trio import _kill as kill

ROOT = sql.Credentials(user="root of all", password="an'other \\ one")
"""Seconds for several starts of agents and servers on a busy machine."""
PAGE = Path(__file__).parents[4] / "docs" / "backup.md"
ROWS: LiteralString = "SELECT t FROM public.t ORDER BY t"


def documented_bootstraps(heading: str, places: Mapping[str, object]) -> list[Any]:
    """The YAML below a heading of the page, with other places than there."""
    text = PAGE.read_text().partition(f"## {heading}\n")[2].partition("\n## ")[0]
    found = "".join(re.findall(r"^(?: {4}.*)?\n", text, re.MULTILINE))
    for place, here in places.items():
        found = found.replace(place, str(here))
    return [yaml.safe_load(block)["bootstrap"] for block in found.split("\n\n") if block.strip()]


def start(agents: Agents, name: str, bootstrap: dict[str, Any], **postgresql: Any) -> Agent:
    port, rest = free_port(), free_port()
    superuser = {"username": ROOT.user, "password": ROOT.password}
    replication = {"username": "replicator", "password": "two"}
    return agents.start(
        name,
        rest,
        {
            "listen": f"127.0.0.1:{port}",
            "authentication": {"superuser": superuser, "replication": replication},
            **postgresql,
        },
        local={"path": str(agents.root / "dcs.sqlite")},
        bootstrap={"dcs": {"synchronous_mode": True}, **bootstrap},
    )


async def run_query(
    agent: Agent, query: LiteralString, role: sql.Credentials = ROOT
) -> list[object]:
    listen = yaml.safe_load(agent.file.read_text())["postgresql"]["listen"]
    address = sql.Server("127.0.0.1", int(listen.partition(":")[2]))
    conn = await sql.connect(address, role, timeout=5)
    try:
        cursor = await conn.execute(query)
        found = await cursor.fetchall() if cursor.description else []
        return [value for row in found for value in row.values()]
    finally:
        await sql.close(conn)


async def fail_over(first: Agent, second: Agent) -> None:
    """Wait until the second member confirms commits, insert the row 4, and kill the first."""

    async def confirms() -> bool:
        # /sync already answers 200 while the synchronous standbys change and no failover is
        # possible.
        status = await second.status()
        return "would take over," in str(status and status["if_dies"].get("n1"))

    await pg.eventually("the second confirms commits", confirms)
    await run_query(first, "INSERT INTO public.t VALUES (4)")
    await first.status()
    kill([*first.pids, first.process.pid])
    await pg.eventually("the second serves", lambda: serves(second))
