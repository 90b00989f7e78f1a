"""What is read from a server stays bounded if it has 10,000 roles with settings."""

from pathlib import Path

import pytest

from pgregent.operations.doctor.probes import catalog
from pgregent.operations.upgrade.check.logins import role_logins
from pgregent.operations.upgrade.steps import facts
from pgregent.postgres.needs.lacks import LiveServer, find_lacks
from pgregent.postgres.needs.read import read_needs
from tests.operations.upgrade.check.examples import config_of, run
from tests.rigs.cluster.plain import PlainCluster

ROLES = 10_000
PARAMETERS = {"fsync": "off", "autovacuum": "off", "max_locks_per_transaction": "1024"}


async def test_many_roles_with_settings(bin_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(facts, "TIMEOUT_S", 5.0)
    with PlainCluster(bin_dir, 1, PARAMETERS, segment_mb=1) as plain:
        (server,) = plain.servers
        config = config_of(server)
        run(
            server,
            f"DO $$ BEGIN FOR n IN 1..{ROLES} LOOP EXECUTE format('CREATE ROLE r%s LOGIN', n);"
            " END LOOP; END $$",
            "INSERT INTO pg_db_role_setting SELECT 0, oid,"
            " '{default_transaction_read_only=on,session_preload_libraries=absent}'"
            " FROM pg_roles WHERE rolname ~ '^r[0-9]'",
            "CREATE DATABASE shop",
            "REVOKE CONNECT ON DATABASE shop FROM PUBLIC",
            "GRANT CONNECT ON DATABASE shop TO r1",
            "ALTER DATABASE shop SET default_transaction_read_only = on",
            "ALTER ROLE r1 IN DATABASE shop SET work_mem = '5MB'",
            "ALTER ROLE r2 IN DATABASE template1 SET work_mem = '5MB'",
            "ALTER ROLE r3 NOLOGIN",
            "CREATE ROLE plain LOGIN",
        )
        read_only = (await catalog.read_catalog(config))[0].read_only
        needs = await read_needs(config.local_session)
        async with config.local_session() as conn:
            lacks = await find_lacks(needs.items, (await LiveServer.of(conn)).test)
            logins = await role_logins(conn)

    assert len(read_only) == catalog.READ_ONLY_MAX
    assert [one.database for one in read_only if not one.role] == ["shop"]
    assert [one.name for one in lacks] == ["absent"]
    usual = [(f"r{n}", "postgres") for n in range(1, ROLES + 1) if n != 3]
    assert sorted(logins) == sorted([*usual, ("r1", "shop"), ("r2", "template1")])
