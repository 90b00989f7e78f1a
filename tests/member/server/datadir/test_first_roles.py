"""A new cluster gets the agent's roles once, each with no more rights than it needs."""

from dataclasses import replace

from pgregent.member.server.datadir import roles
from pgregent.postgres.connections import sql
from tests.member.server.storage import layout
from tests.rigs.postgresql import pg

READS_FILES = "'pg_read_binary_file(text)', 'execute'"


async def test_the_roles_are_created_when_that_is_due(
    servers: pg.Servers,
) -> None:
    server = await servers.primary("n1", fsync="off")
    replicator, rewinder = (sql.Credentials(user=name, password="p") for name in ("repl", "rewind"))
    config = replace(
        layout.member(servers.root), data_dir=server.data_dir, port=server.port, superuser=pg.ADMIN
    )

    async def created(
        replication: sql.Credentials, rewind: sql.Credentials | None
    ) -> list[tuple[object, ...]]:
        await roles.create_if_requested(replace(config, replication=replication, rewind=rewind))
        return await server.execute(
            f"SELECT rolname, rolreplication, has_function_privilege(oid, {READS_FILES}) "
            "FROM pg_roles WHERE rolcanlogin AND NOT rolsuper ORDER BY 1"
        )

    for replication, rewind, expected in (
        (pg.ADMIN, None, []),
        (replicator, None, [("repl", True, False)]),
        (replicator, rewinder, [("repl", True, False), ("rewind", False, True)]),
        (replicator, replicator, [("repl", True, True), ("rewind", False, True)]),
    ):
        roles.request_creation(server.data_dir, servers.owner)
        assert await created(replication, rewind) == expected
    assert await created(sql.Credentials(user="later", password="p"), None) == expected
