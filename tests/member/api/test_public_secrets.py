"""Tests on a real cluster that a reader without credentials sees no secret on any route, while the
settings that have secrets fail or wait for a restart."""

import re
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.rigs.cluster.configured import PASSWORD, ConfiguredCluster
from tests.rigs.cluster.faults import kill_postgres
from tests.rigs.waiting import LIMIT_S, until

OPENAPI = Path(__file__).parents[3] / "docs" / "openapi.yaml"
"""test_openapi.py checks that it has all routes."""
PLANTED = "Planted"
"""Each secret begins with this word."""
STREAMS = {"/ui/stream": "event: cluster", "/pgregent/routes": "scope"}
"""A text that each endless answer has once it has told everything."""


def failing(purpose: str) -> str:
    """Return a command with a secret, which fails and prints that secret."""
    return f"""sh -c 'echo "{purpose} is denied for $0" >&2; exit 1' {PLANTED}{purpose.title()}7"""


class ClusterWithSecrets(ConfiguredCluster):
    """`a` is the primary, and `b` a standby. `c` cannot be cloned, by a command only it knows."""

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        document = super()._document(name, place)
        document["restapi"]["authentication"] = {"username": "x", "password": f"{PLANTED}Rest7"}
        document["tags"] = {"zone": "eu-west-1a", "api_token": f"{PLANTED}Tag7"}
        section = document["postgresql"]
        section["callbacks"] = {"on_start": failing("callback")}
        if name == "c":
            section["create_replica_methods"] = ["copy"]
            section["copy"] = {"command": failing("clone")}
        return document


@pytest.fixture
def members(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    postgresql = {
        "parameters": {"archive_mode": "on", "archive_command": failing("archive")},
        "recovery_conf": {"restore_command": failing("restore")},
        "pg_hba": [
            f"host shop all 127.0.0.1/32 ldap ldapserver=127.0.0.1 ldapbasedn=dc=x "
            f"ldapbinddn=cn=x ldapbindpasswd={PLANTED}Ldap7",
            "host all all 127.0.0.1/32 scram-sha-256",
            "host replication all 127.0.0.1/32 scram-sha-256",
        ],
    }
    with ClusterWithSecrets(bin_dir, ("a", "b", "c"), {"postgresql": postgresql}) as cluster:
        cluster.start("a").wait_passing("/primary", "a")
        yield cluster.start("b", "c")


def read(cluster: ConfiguredCluster, name: str, path: str) -> str:
    """Return the headers and the body of the answer to a GET request without credentials."""
    url = cluster.members[name].api_url + path.replace("{file}", "page.js").replace(
        "{name}", "gate"
    )
    try:
        answer = urllib.request.urlopen(url, timeout=LIMIT_S)
    except urllib.error.HTTPError as error:
        answer = error
    with answer:
        if path not in STREAMS:
            return f"{answer.headers}{answer.read().decode()}"
        text = str(answer.headers)
        while STREAMS[path] not in text:
            text += (line := answer.readline().decode())
            assert line
        return text + answer.readline().decode()


def test_no_route_shows_a_secret(members: ConfiguredCluster) -> None:
    members.wait_passing("/replica", "b")
    members.sql("a", f"ALTER SYSTEM SET event_source = '{PLANTED}Pending7'")
    members.sql("a", "SELECT pg_reload_conf(), pg_switch_wal()")
    members.wait_sql("a", "SELECT failed_count > 0 FROM pg_stat_archiver", [(True,)])
    with (members.members["b"].data_dir / "postgresql.base.conf").open("a") as file:
        file.write(f"archive_command = push {PLANTED}Archive7\n")
    kill_postgres(members, "b")
    for name, path, expected in (
        ("a", "/pgregent/status", "create_replica.log"),
        ("a", "/pgregent/status", "syntax error"),
        ("b", "/cluster", "event_source"),
        ("a", "/pgregent/doctor", "callback"),
    ):
        until(f"{path} tells of {expected}", lambda: expected in read(members, name, path))  # noqa: B023

    routes = yaml.safe_load(OPENAPI.read_text())["paths"]
    paths = [path for path, verbs in routes.items() if "get" in verbs]
    secret = re.compile(f".{{0,60}}({PLANTED}|{PASSWORD}).{{0,20}}")
    found = {
        f"{path} of {name}": leak[0]
        for name in members.names
        for path in paths
        if (leak := secret.search(read(members, name, path)))
    }
    assert found == {}
    assert members.get("b", "/patroni")[1]["tags"]["zone"] == "eu-west-1a"
