"""Tests which certificate PostgreSQL 19 presents with `postgresql.pg_hosts` and `hosts_file`."""

import asyncio
import ssl
import struct
from pathlib import Path

import pytest

from pgregent.common.utilities.atomic_files import make_dir, set_owner
from pgregent.core.errors import Refused
from pgregent.member.server.conf import dry_run, in_effect
from pgregent.member.server.datadir.preflight import check_configuration
from pgregent.member.server.local_server import LocalServer
from pgregent.setup.adoption import patroni_files
from tests.rigs.certificates import Authority
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import SMALL, Members, run

pytestmark = [pytest.mark.postgresql(19), pytest.mark.needs("openssl")]

SSL_REQUEST = struct.pack("!II", 8, 80877103)
SNI = {**SMALL, "fsync": "on", "ssl": "on", "ssl_sni": "on"}
HOST = "shop.example.com"


class Certificates:
    """Certificates for HOST that differ in their common names."""

    def __init__(self, members: Members) -> None:
        place = members.root / "tls"
        make_dir(place, members.owner)
        self._authority = Authority(place)
        self._owner = members.owner

    def line(self, name: str) -> str:
        certificate, key = self._authority.issue(name, f"DNS:{HOST}")
        key.chmod(0o600)
        for file in (certificate, key):
            set_owner(file, self._owner)
        return f"{HOST} {certificate} {key}"

    async def wait_presented(self, server: LocalServer, name: str) -> None:
        async def is_presented() -> bool:
            reader, writer = await asyncio.open_connection("127.0.0.1", server.config.port)
            try:
                writer.write(SSL_REQUEST)
                assert await reader.readexactly(1) == b"S"
                context = ssl.create_default_context(cafile=self._authority.file)
                context.verify_flags &= ~ssl.VERIFY_X509_STRICT
                await writer.start_tls(context, server_hostname=HOST)
                return writer.get_extra_info("peercert")["subject"] == ((("commonName", name),),)
            finally:
                writer.close()

        await pg.eventually(f"the certificate {name}", is_presented)


@pytest.fixture
def certificates(members: Members) -> Certificates:
    return Certificates(members)


def config_dir(members: Members) -> Path:
    make_dir(members.root / "conf", members.owner)
    return members.root / "conf"


@pytest.mark.parametrize("is_separate", [False, True])
async def test_the_lines_choose_the_certificate(
    members: Members, certificates: Certificates, is_separate: bool
) -> None:
    own, shared = certificates.line("own"), certificates.line("shared")
    folder = {"config_dir": str(config_dir(members))} if is_separate else {}
    server = await members.add(
        "n1",
        postgresql={"parameters": SNI, "pg_hosts": [own], **folder},
        bootstrap={"dcs": {"postgresql": {"pg_hosts": [shared]}}},
    )
    assert await dry_run.run_trial(server.config) == ""
    await members.start_primary(server)
    await certificates.wait_presented(server, "own")

    with pytest.raises(Refused, match="entry 2 of pg_hosts"):
        await check_configuration(config_with(server.config, pg_hosts=(own, "a")), server.config)
    await server.reconfigure(config_with(server.config, pg_hosts=(shared,)))
    await certificates.wait_presented(server, "shared")
    assert not await server.pending_restart()
    assert await in_effect.compare(server.config) == []

    # Without the key, the file stays in use, and is the operator's.
    await server.reconfigure(config_with(server.config, pg_hosts=()))
    file = server.config.conf_dir / "pg_hosts.conf"
    assert file.read_text() == f"{shared}\n"
    assert not await server.pending_restart()
    file.write_text("a\n")
    assert f"line 1 of {file}" in await dry_run.run_trial(server.config)

    await server.reconfigure(config_with(server.config, pg_hosts=(own,)))
    assert file.with_suffix(".base.conf").read_text() == "a\n"
    await run(server, "ALTER SYSTEM SET hosts_file = '/elsewhere'")
    assert [one.setting for one in await in_effect.compare(server.config)] == ["hosts_file"]
    patroni_files.restore(server.config, None)
    assert file.read_text() == f"{patroni_files.RELEASE_HEADER}{own}\n"


async def test_another_hosts_file_is_not_written(
    members: Members, certificates: Certificates
) -> None:
    file = config_dir(members) / "mine.conf"
    file.write_text(text := certificates.line("mine"))
    set_owner(file, members.owner)
    section = {"parameters": {**SNI, "hosts_file": file.name}, "config_dir": str(file.parent)}
    server = await members.add("n1", postgresql={**section, "pg_hosts": ["invalid"]})
    assert await dry_run.run_trial(server.config) == ""
    await members.start_primary(server)
    await certificates.wait_presented(server, "mine")
    await server.reconfigure(server.config)
    assert not await server.pending_restart()
    assert file.read_text() == text and not file.with_name("pg_hosts.conf").exists()
    assert [one.setting for one in await in_effect.compare(server.config)] == ["pg_hosts"]


async def test_a_clone_gets_its_own_lines(members: Members, certificates: Certificates) -> None:
    first, second = [
        await members.add(
            name, postgresql={"parameters": SNI, "pg_hosts": [certificates.line(name)]}
        )
        for name in ("n1", "n2")
    ]
    await members.start_primary(first)
    await first.keep_slots(("n2",))
    await members.start_standby(second, first)
    await certificates.wait_presented(second, "n2")
