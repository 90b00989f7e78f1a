"""Tests which failed logins count as a fault of a real server, with TLS and each kind of
authentication."""

import asyncio
import os
import subprocess
import sys
from dataclasses import replace
from types import ModuleType

import pytest
from psycopg import pq

from pgregent.common.periodic.runner import Runner
from pgregent.core.errors import Unavailable
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.monitor.login import Login, _verbosity_setter
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.monitor.scram_keys import ScramKeys
from pgregent.postgres.connections import sql
from tests.member.server.monitor.liveness_helpers import error, fake_server
from tests.rigs.background_work import report_at_once, status_of
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import SMALL, Members, run

HBA = [
    "hostssl all by_md5 all md5",
    "hostssl all by_password all password",
    "hostssl all by_cert all cert",
    "hostnossl all without_tls all scram-sha-256",
    "hostssl all without_tls,rejected all reject",
    "hostssl all all all scram-sha-256",
]


async def with_tls(members: Members) -> tuple[LocalServer, dict[str, str]]:
    """Return a primary, and the options with which a client presents a certificate."""
    key, cert, own = (members.root / name for name in ("key.pem", "cert.pem", "client.pem"))
    request = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=by_cert"
    )
    await asyncio.to_thread(
        subprocess.run, [*request.split(), "-keyout", key, "-out", cert], check=True
    )
    own.touch(0o600)
    own.write_bytes(key.read_bytes())
    if members.owner is not None:
        os.chown(key, members.owner.uid, members.owner.gid)
    files = {"ssl_key_file": str(key), "ssl_cert_file": str(cert), "ssl_ca_file": str(cert)}
    section: dict[str, object] = {"parameters": {**SMALL, **files, "ssl": "on"}, "pg_hba": HBA}
    server = await members.add("n1", postgresql=section)
    await members.start_primary(server)
    await server.admit()
    return server, {"sslcert": str(cert), "sslkey": str(own)}


async def after_login(server: LocalServer, role: sql.Credentials) -> Observer:
    monitor = Observer(replace(server.config, superuser=role), Runner())
    monitor.postmaster = server.processes()[1]
    assert await monitor.check_login(), "the server responds"
    await monitor.close()
    return monitor


@pytest.mark.needs("openssl")
async def test_a_fault_is_found_with_every_way_to_log_in(members: Members) -> None:
    server, certificate = await with_tls(members)
    for role in (
        sql.Credentials(user="by_scram", password="right", options={"channel_binding": "require"}),
        sql.Credentials(user="by_md5", password="right"),
        sql.Credentials(user="by_password", password="right", options={"sslmode": "allow"}),
        sql.Credentials(user="by_cert", password="", options=certificate),
        sql.Credentials(user="without_tls", password="right", options={"sslmode": "prefer"}),
        sql.Credentials(user="changes_password", password="wrong", other_password="right"),
    ):
        method = "md5" if role.user == "by_md5" else "scram-sha-256"
        create = f"CREATE USER {role.user} SUPERUSER PASSWORD 'right'"
        await run(server, f"SET password_encryption = '{method}'", create)
        assert not (await after_login(server, role)).login_error
        await run(server, f"ALTER ROLE {role.user} SET session_preload_libraries = 'missing'")
        fault = (await after_login(server, role)).session_fault
        assert fault is not None and "missing" in fault.text and not fault.restart_helps, role


async def test_a_rejected_login_check_has_not_succeeded(members: Members) -> None:
    server = await members.add("n1")
    await members.start_primary(server)
    await server.admit()
    runner = server._runner
    report_at_once(runner)
    await run(server, f"ALTER ROLE {server.config.superuser.user} NOLOGIN")

    async def has_failed() -> bool:
        await server.observe()
        return bool(status_of(runner, "a login to this server").error)

    await pg.eventually("the check fails", has_failed)
    assert not any("login to this" in problem.text for problem in runner.problems)


@pytest.mark.needs("openssl")
async def test_a_failure_of_only_this_client_is_no_fault(members: Members) -> None:
    server, certificate = await with_tls(members)
    nowhere = str(members.root / "nowhere")
    for role in (
        replace(pg.ADMIN, password="wrong"),
        replace(pg.ADMIN, password=""),
        replace(pg.ADMIN, user="rejected"),
        replace(pg.ADMIN, user="by_cert"),
        *(
            replace(pg.ADMIN, options=options)
            for options in (
                {"sslmode": "disable"},
                {"sslmode": "misspelt"},
                {"sslmode": "verify-ca", "sslrootcert": nowhere},
                {"sslmode": "verify-full", "sslrootcert": certificate["sslcert"]},
                {**certificate, "sslkey": nowhere},
            )
        ),
    ):
        monitor = await after_login(server, role)
        assert monitor.login_error and monitor.session_fault is None, role
    await run(server, "ALTER SYSTEM SET ssl_ca_file = ''", "SELECT pg_reload_conf()")

    async def lacks_authority() -> bool:
        monitor = await after_login(
            server, sql.Credentials(user="by_cert", password="", options=certificate)
        )
        assert monitor.session_fault is None
        return "root certificate store" in monitor.login_error

    await pg.eventually("the server cannot check certificates", lacks_authority)


@pytest.mark.needs("openssl")
async def test_kept_scram_keys_do_not_change_the_outcome_of_a_login(members: Members) -> None:
    server, _ = await with_tls(members)
    keys = ScramKeys(Runner())
    role = sql.Credentials(user="kept", password="right", options={"channel_binding": "require"})

    async def logs_in_with_keys() -> bool:
        conn = await sql.connect(server.config.local, role, timeout=30, attempt=Login(keys).attempt)
        has_keys = "scram_client_key" in conn.info.get_parameters()
        keys.learn_and_close(conn)
        return has_keys

    for verb in ("CREATE", "ALTER"):  # The second gives the same password another salt.
        await run(server, f"{verb} USER kept SUPERUSER PASSWORD 'right'")
        assert not await logs_in_with_keys()
        await pg.eventually("a login uses the keys", logs_in_with_keys)
    await run(server, "ALTER USER kept PASSWORD 'another'")
    with pytest.raises(Unavailable, match="password"):
        await logs_in_with_keys()


async def test_logins_work_if_the_private_modules_of_psycopg_change(
    members: Members,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    request: pytest.FixtureRequest,
) -> None:
    monkeypatch.setitem(sys.modules, pq.PGconn.__module__, ModuleType("changed"))
    _verbosity_setter.cache_clear()
    request.addfinalizer(_verbosity_setter.cache_clear)
    server = await members.add("n1")
    await members.start_primary(server)
    assert not (await after_login(server, pg.ADMIN)).login_error
    rejected = await after_login(server, replace(pg.ADMIN, user="unknown"))
    assert rejected.login_error and rejected.session_fault is None
    assert [one.levelname for one in caplog.records if one.module == "login"] == ["WARNING"]


@pytest.mark.parametrize("severity", ["FATAL", "ВАЖНО", "ÖLÜMCÜL (FATAL)", "致命错误"])
@pytest.mark.parametrize(("code", "is_fault"), [("58P01", True), ("53300", False)])
async def test_only_the_code_of_an_error_is_judged(
    severity: str, code: str, is_fault: bool
) -> None:
    login = Login(ScramKeys(Runner()))
    role = replace(pg.ADMIN, options={"sslmode": "disable"})
    authenticated = b"R\0\0\0\x08\0\0\0\0"
    async with fake_server(authenticated + error(severity, code, "нет")) as server:
        with pytest.raises(Unavailable, match="нет"):
            await sql.connect(server, role, timeout=5, attempt=login.attempt)
    assert login.fault == ("нет" if is_fault else "")
