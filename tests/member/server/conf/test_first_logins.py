"""Tests who can log in to a server that the agent has created."""

import asyncio
import pwd
import subprocess

import pytest

from pgregent.member.server.local_server import LocalServer
from tests.rigs.postgresql.members import SMALL, Members, run

pytestmark = pytest.mark.needs("root")

OTHER_USER = "daemon"
EVERYBODY = ["host replication replicator 0.0.0.0/0 md5", "host all all 0.0.0.0/0 md5"]


async def logs_in(server: LocalServer, system_user: str, login: str) -> bool:
    """Whether this system user gets a session with these options of libpq."""
    config = server.config
    conninfo = f"port={config.port} dbname=postgres {login}"
    done = await asyncio.to_thread(
        subprocess.run,
        [config.bin_dir / "psql", "-Xwc", "SHOW port", conninfo],
        user=system_user,
        cwd="/",
        env={"LC_ALL": "C"},
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0 or "authentication" in done.stderr or "password" in done.stderr
    return done.returncode == 0


@pytest.mark.parametrize(
    ("superuser", "lines", "encryption"),
    [("postgres", EVERYBODY, "scram-sha-256"), ("admin", [], "md5")],
    ids=["like Patroni's example", "another superuser, with md5"],
)
async def test_a_new_cluster_trusts_nobody(
    members: Members, superuser: str, lines: list[str], encryption: str
) -> None:
    sockets = members.root / "sockets"
    sockets.mkdir()
    sockets.chmod(0o777)
    members.root.chmod(0o711)
    roles = {
        "superuser": {"username": superuser, "password": "one"},
        "replication": {"username": "replicator", "password": "two"},
    }
    parameters = {"unix_socket_directories": str(sockets), "password_encryption": encryption}
    server = await members.add(
        "n1",
        postgresql={"authentication": roles, "parameters": SMALL | parameters},
        bootstrap={"pg_hba": lines},
    )
    await server.initdb()
    await server.start("", "", None, False, members.deadline)
    await server.ensure_roles()
    await server.admit()
    assert members.owner is not None
    own = pwd.getpwuid(members.owner.uid).pw_name
    await run(server, "CREATE ROLE app LOGIN PASSWORD 'three'")
    if own != superuser:
        await run(server, f"CREATE ROLE {own} LOGIN")

    assert await logs_in(server, own, f"host={sockets} user={own}")
    for host in (sockets, "127.0.0.1"):
        assert not await logs_in(server, OTHER_USER, f"host={host} user={superuser}")
        for login in ("user=app password=three", "user=replicator replication=on password=two"):
            without_password = login.rpartition(" ")[0]
            assert await logs_in(server, OTHER_USER, f"host={host} {login}")
            assert not await logs_in(server, own, f"host={host} {without_password}")
