"""Holds the table "Who may do what" of docs/security.md against a running agent.

Each caller tries every route. A request that would change something lacks the fields that the
change needs, so it is refused either for its sender, or afterwards for its content.
"""

import asyncio
import base64
import os
import re
import ssl
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import yaml

from pgregent.common.adapters.peers import auth
from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.common.adapters.peers.websocket import PATH as CHANNEL
from pgregent.common.client.encryption import AnswerCipher
from pgregent.common.messages.signing import ASKS_FOR_STATUS, ENCRYPTED_HEADER, HEADER, sign
from pgregent.common.ports.keyring import Secrets
from pgregent.member.config.load import load_config
from pgregent.member.config.schema import AgentConfig
from tests.member.api.permissions.defaults import ROOT, SOURCES, relocated
from tests.rigs.certificates import Authority
from tests.rigs.chaos.net import Host, Net, on
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.cluster.plain import own
from tests.rigs.places import make_directory
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.needs("namespaces", "openssl")

COLUMNS = ("read", "watch", "change", "sign")
PLANTED = "a-key-of-the-archive"
ROUTES = {
    "read": """
        / /async /asynchronous /health /leader /master /primary /quorum /read-only /read-only-quorum
        /read-only-sync /read-only-synchronous /read-write /replica /standby-leader /standby_leader
        /sync /synchronous /liveness /readiness /patroni /cluster /failsafe /history /metrics
        /config /pgregent/status /pgregent/forecast /pgregent/stalls /pgregent/routes
        /pgregent/events /pgregent/doctor /ui /ui/{file} /ui/stream /ui/events
        /manual /manual/{name}
    """,
    "change": """
        PATCH:/config PUT:/config POST:/switchover DELETE:/switchover POST:/failover POST:/reload
        POST:/restart DELETE:/restart POST:/reinitialize POST:/warmup POST:/unlogged-tables
        POST:/unapplied-settings POST:/ui/action POST:/setup POST:/running-work
    """,
    "sign": """
        restart drill reset-damping promotion accept-storage trust-disks claim-archive schedule
        reinitialize switchover show-config unapplied-settings edit-config reload facts
        unlogged-tables warmup prove-key has-password report regular-facts probes backup restore
        upgrade-check upgrade upgrade-files bin-dir accept-loss remove restore-dcs wal setup
        original-settings upstream-readiness replacement isolation switch-cluster
        keep-role running-work incidents second-site
    """,
}
"""The routes that each column of the table stands for. The channel has tests of its own below."""
COLUMN_OF = {
    **{("GET", path): "read" for path in ROUTES["read"].split()},
    **{tuple(route.split(":")): "change" for route in ROUTES["change"].split()},
    **{("POST", f"/pgregent/{name}"): "sign" for name in ROUTES["sign"].split()},
}


@dataclass(frozen=True, kw_only=True)
class Caller:
    host: Host
    secrets: Secrets
    login: dict[str, str] = field(default_factory=dict[str, str])


@dataclass(frozen=True, kw_only=True)
class Running:
    config: AgentConfig
    member: Host
    other: Host
    tls: ssl.SSLContext | bool

    @property
    def url(self) -> str:
        return f"{self.config.restapi.scheme}://{self.member.address}:8008"

    def callers(self) -> dict[str, Caller | None]:
        """Return the caller of each row; None if this cluster has no such credential."""
        secrets = self.config.secrets
        nobody = Caller(host=self.other, secrets=Secrets(scope=secrets.scope))
        passwords = replace(secrets, key="")
        with_login = None
        if login := self.config.restapi.authentication:
            pair = f"{login.username}:{login.password.get_secret_value()}".encode()
            header = {"Authorization": f"Basic {base64.b64encode(pair).decode()}"}
            with_login = replace(nobody, login=header)
        return {
            "anyone who reaches port 8008": nobody,
            "any user of a member's host": replace(nobody, host=self.member),
            "the password of `restapi.authentication`": with_login,
            "the replication password": replace(nobody, secrets=replace(passwords, superuser="")),
            "the superuser's and replication passwords": replace(nobody, secrets=passwords),
            "`pgregent.key`": replace(nobody, secrets=secrets) if secrets.key else None,
        }

    def promised(self, cell: str) -> bool:
        return {
            "yes": True,
            "no": False,
            "without `pgregent.key`": not self.config.secrets.key,
            "without [REST authentication](#rest-authentication)": (
                self.config.restapi.authentication is None
            ),
        }[cell]


def manuals_table() -> dict[str, dict[str, str]]:
    text = (ROOT / "docs/security.md").read_text().partition("## Who may do what")[2]
    table = re.search(r"(?m)(^\|.*\n)+", text)
    assert table is not None
    head, _, *rows = ([c.strip() for c in row.split("|")[1:-1]] for row in table[0].splitlines())
    assert tuple(head[1:]) == COLUMNS
    return {who: dict(zip(COLUMNS, cells, strict=True)) for who, *cells in rows}


@pytest.fixture(
    params=[
        pytest.param(name, marks=[pytest.mark.needs("micromamba")] if name == "chart" else [])
        for name in SOURCES
    ]
)
def running(request: pytest.FixtureRequest, bin_dir: Path, tmp_path: Path) -> Iterator[Running]:
    source = SOURCES[request.param](tmp_path, bin_dir)
    place = make_directory("pgregent-permissions-")
    own(place)
    with Net() as net:
        member, other = net.add("member", 1), net.add("other", 2)
        authority = Authority(place)
        certificate, key = authority.issue("member", f"IP:{member.address}")
        files = {"certfile": str(certificate), "keyfile": str(key), "cafile": str(authority.file)}
        document = relocated(source, place, member.address, files)
        document["postgresql"]["bin_dir"] = str(bin_dir)
        parameters = {"archive_command": f"true --key={PLANTED}"}
        document["bootstrap"] = {"dcs": {"postgresql": {"parameters": parameters}}}
        (file := place / "agent.yml").write_text(yaml.safe_dump(document))
        for made in place.iterdir():
            own(made)
        with on(member), (place / "agent.log").open("w") as log:
            agent = subprocess.Popen(
                [*COMMAND, "agent", file], env=clean_environment(), stdout=log, stderr=log
            )
        try:
            until("the primary", lambda: os.path.exists(place / "data.pgregent/watcher.key"))
            trust = ssl.create_default_context(cafile=authority.file)
            yield Running(config=load_config(file), member=member, other=other, tls=trust)
        finally:
            agent.terminate()
            agent.wait(LIMIT_S)


async def try_route(
    session: aiohttp.ClientSession, caller: Caller, verb: str, path: str
) -> tuple[bool, str]:
    """Return whether the caller is admitted, and the beginning of the response."""
    body = None if verb == "GET" else b"[]" + ASKS_FOR_STATUS
    signature = {HEADER: sign(derive_keys(caller.secrets), path, body)} if body else {}
    headers = caller.login | signature | {"Content-Type": "application/json"}
    url = path.replace("{file}", "style.css").replace("{name}", "style.css")
    async with session.request(verb, url, data=body, headers=headers) as response:
        if body and ENCRYPTED_HEADER in response.headers:
            key = derive_keys(caller.secrets).member
            cipher = AnswerCipher(key=key, path=path, request=body, status=response.status)
            data = cipher.decrypt(await response.read())
            assert data is not None, (verb, path)
        else:
            data = await response.content.readany()
        text = data.decode(errors="replace")
        assert response.status not in (405, 500), (verb, path, text)
        return response.status not in (401, 403), text


async def try_channel(session: aiohttp.ClientSession, key: bytes, role: auth.Role) -> str:
    """Return why the agent has closed the connection; empty if it has welcomed the caller."""
    async with session.ws_connect(CHANNEL) as socket:
        hello = auth.Hello(name="n0", to="n1", role=role)
        await socket.send_bytes(auth.make_hello(key, hello, await socket.receive_bytes()))
        answer = await socket.receive()
        return "" if answer.type is aiohttp.WSMsgType.BINARY else str(answer.extra)


async def rights_of(running: Running, caller: Caller) -> dict[str, Any]:
    connector = aiohttp.TCPConnector(ssl=running.tls)
    keys = derive_keys(caller.secrets)
    async with aiohttp.ClientSession(running.url, connector=connector) as session:
        tries = (try_route(session, caller, *route) for route in COLUMN_OF)
        answers = dict(zip(COLUMN_OF, await asyncio.gather(*tries), strict=True))
        return {
            **{" ".join(route): is_admitted for route, (is_admitted, _) in answers.items()},
            "sees a secret": any(PLANTED in text for _, text in answers.values()),
            "watches": not await try_channel(session, keys.watcher, auth.Role.SUBSCRIBER),
            # The agent checks the key before the name, and this cluster has no second member.
            "is a member": "not a member"
            in await try_channel(session, keys.member, auth.Role.PEER),
        }


def test_every_route_has_a_column() -> None:
    paths = yaml.safe_load((ROOT / "docs/openapi.yaml").read_text())["paths"]
    assert set(COLUMN_OF) == {(verb.upper(), path) for path in paths for verb in paths[path]}


def test_each_caller_may_do_what_the_manual_says(running: Running) -> None:
    table = manuals_table()
    callers = running.callers()
    assert table.keys() == callers.keys()
    for who, caller in callers.items():
        if caller is None:
            continue
        may = {column: running.promised(cell) for column, cell in table[who].items()}
        expected = {" ".join(route): may[column] for route, column in COLUMN_OF.items()}
        expected |= {"sees a secret": may["change"] or may["sign"]}
        expected |= {"watches": may["watch"], "is a member": may["sign"]}
        with on(caller.host):
            found = asyncio.run(rights_of(running, caller))
        assert found == expected, who
