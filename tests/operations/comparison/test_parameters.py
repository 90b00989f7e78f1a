"""Tests that a real server's values are read alike, however they are spelled or hidden."""

import psycopg
import pytest
from psycopg.rows import dict_row

from pgregent.operations.comparison.parameters import read_parameters
from pgregent.postgres.conf import agent_files
from tests.rigs.postgresql.pg import ADMIN, Servers

pytestmark = pytest.mark.postgresql(14, 15, 18)

SPELLED = {
    "DateStyle": "german",
    "statement_timeout": "1.5 min",
    "lock_timeout": "2500",
    "work_mem": "2048kB",
    "temp_buffers": "256",
    "vacuum_cost_delay": "0.5",
    "random_page_cost": "1.10",
    "array_nulls": "no",
    "bytea_output": "ESCAPE",
    "search_path": '"a,b" ,public',
    "shop.mode": "Test",
}
READ = {
    "datestyle": "German, DMY",
    "statement_timeout": "90s",
    "lock_timeout": "2500ms",
    "work_mem": "2MB",
    "temp_buffers": "2MB",
    "vacuum_cost_delay": "500us",
    "random_page_cost": "1.1",
    "array_nulls": "off",
    "bytea_output": "escape",
    "search_path": '"a,b", public',
    "shop.mode": "Test",
}


async def test_every_session_reads_the_same_values(servers: Servers) -> None:
    server = await servers.primary("a", **SPELLED)
    options = {"host": server.server.host, "port": server.port, "dbname": "postgres"}
    async with await psycopg.AsyncConnection.connect(
        **options, user=ADMIN.user, password=ADMIN.password, row_factory=dict_row
    ) as without_options:
        plain = await read_parameters(without_options)
    assert {name: plain[name].value for name in READ} == READ
    assert plain["statement_timeout"].spelling == SPELLED["statement_timeout"]

    for name in (
        "work_mem",
        "temp_buffers",
        "vacuum_cost_delay",
        "random_page_cost",
        "cpu_tuple_cost",
    ):
        await server.execute(f"ALTER DATABASE postgres SET {name} = 100")
    server.set_role(agent_files.Role(read_only=True))
    server.stop()
    await server.start()
    async with server.session() as conn:
        of_agent = await read_parameters(conn)
    del plain["client_encoding"]
    assert of_agent.pop("client_encoding").value == ""
    assert of_agent == plain
    assert not {"port", "server_version", "in_hot_standby", "transaction_read_only"} & plain.keys()
