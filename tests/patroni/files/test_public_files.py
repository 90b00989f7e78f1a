"""Tests that configuration files of Patroni's users start the real clusters that they describe.

Two members run with each file. Only addresses, ports, directories and the DCS's address are
replaced, and the programs that the file names do nothing.
"""

import json
import os
import re
import signal
from collections.abc import Iterator, Mapping, Sequence
from contextlib import chdir
from pathlib import Path
from typing import Any

import psycopg
import pytest
import yaml

from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.plain import own
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.dcs.zookeeper_servers import ZookeeperServer
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("etcd", "zookeeper")

FILES = Path(__file__).parent / "patroni"
NAMES = ("006", "036", "063", "093")
"""Each section for the DCS, with and without variables in the environment."""
WIDER = ("003", "009", "015", "045", "072", "075", "105")
MEMBERS = ("n1", "n2")
_ADDRESS, _HOST = re.compile(r"\b192\.0\.2\.\d+"), re.compile(r"\bhost\d+")
_PROGRAM = re.compile(r"(?<!\.)/srv/tool\d+")


class Described(ConfiguredCluster):
    """The cluster that one file describes."""

    def __init__(self, name: str, dcs: Mapping[str, str], bin_dir: Path) -> None:
        super().__init__(bin_dir, MEMBERS)
        self._dcs, self.scope = dcs, f"file{name}"
        self._text = (FILES / f"{name}.yml").read_text()
        given = FILES / f"{name}.env.json"
        self._environment: dict[str, str] = json.loads(given.read_text()) if given.exists() else {}

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        document = self._moved(yaml.safe_load(self._text), place)
        self._at_home(document, name, place)
        return document

    def _launch(
        self, name: str, log_name: str, command: Sequence[str], variables: Mapping[str, str]
    ) -> None:
        # A file may name paths that are relative to the working directory.
        (place := self.base / name).mkdir(exist_ok=True)
        with chdir(place):
            super()._launch(name, log_name, command, self._variables(name, place))

    def _moved(self, value: Any, place: Path) -> Any:
        """The same with addresses of this host, and paths below `place`."""
        if isinstance(value, dict):
            return {key: self._moved(one, place) for key, one in value.items()}
        if isinstance(value, list):
            return [self._moved(one, place) for one in value]
        if not isinstance(value, str):
            return value
        text = _PROGRAM.sub("true", _HOST.sub("localhost", _ADDRESS.sub(HOST, value)))
        if text.startswith("/srv/"):
            moved = place / text.removeprefix("/srv/")
            moved.mkdir(exist_ok=True)
            own(moved)
            return str(moved)
        return text

    def _at_home(self, document: dict[str, Any], member: str, place: Path) -> None:
        """Put what differs from host to host."""
        for section in ("etcd", "etcd3", "zookeeper"):
            if section in document:
                document[section] = {"hosts": [self._dcs[section]]}
        document.update(name=member, scope=self.scope)
        postgresql, rest = document["postgresql"], document.setdefault("restapi", {})
        postgresql.update(data_dir=str(place / "data"), bin_dir=str(self.bin_dir))
        postgresql.pop("config_dir", None)
        if "pgpass" in postgresql:
            postgresql["pgpass"] = str(place / "pgpass")
        for section, port in ((postgresql, self.ports[member]), (rest, self.rest[member])):
            section.update(listen=f"{HOST}:{port}", connect_address=f"{HOST}:{port}")

    def _variables(self, member: str, place: Path) -> dict[str, str]:
        here = {
            "PATRONI_NAME": member,
            "PATRONI_SCOPE": self.scope,
            "PATRONI_POSTGRESQL_DATA_DIR": str(place / "data"),
            **dict.fromkeys(("PATRONI_ETCD_HOST", "PATRONI_ETCD_HOSTS"), self._dcs["etcd"]),
            "PATRONI_ETCD3_HOSTS": self._dcs["etcd3"],
        }
        for section, port in (("POSTGRESQL", self.ports), ("RESTAPI", self.rest)):
            for key in ("LISTEN", "CONNECT_ADDRESS"):
                here[f"PATRONI_{section}_{key}"] = f"{HOST}:{port[member]}"
        return {key: here.get(key, value) for key, value in self._environment.items()}

    def log_in(self) -> psycopg.Connection:
        """Log in at the primary as the file's superuser, by its password."""
        document, environment = yaml.safe_load(self._text), self._environment
        roles = document["postgresql"].get("authentication") or document["postgresql"]
        role = roles.get("superuser", {})
        return psycopg.connect(
            host=",".join([HOST] * len(MEMBERS)),
            port=",".join(map(str, self.ports.values())),
            user=environment.get("PATRONI_SUPERUSER_USERNAME", role.get("username", "postgres")),
            password=environment.get("PATRONI_SUPERUSER_PASSWORD", role.get("password")),
            dbname="postgres",
            target_session_attrs="read-write",
            connect_timeout=5,
            autocommit=True,
        )

    def says(self, statement: str) -> list[tuple[Any, ...]]:
        """Run a statement at the primary, once there is one."""

        def answer() -> list[list[tuple[Any, ...]]]:
            with self.log_in() as conn:
                done = conn.execute(statement.encode())
                return [done.fetchall() if done.description else []]

        return until(f"an answer to {statement}", answer, ignoring=psycopg.Error)[0]

    def kill_primary(self) -> Path:
        """Kill the postmaster to which clients write; returns its data directory."""
        ((folder,),) = self.says("SHOW data_directory")
        postmaster = (Path(folder) / "postmaster.pid").read_text().split()[0]
        os.kill(int(postmaster), signal.SIGKILL)
        return Path(folder)


@pytest.fixture(scope="module")
def dcs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mapping[str, str]]:
    """The addresses of etcd and ZooKeeper, by the section that names them."""
    place = tmp_path_factory.mktemp("dcs")
    etcd, zookeeper = EtcdServer(place / "etcd"), ZookeeperServer(place / "zookeeper", {})
    try:
        for server in (etcd, zookeeper):
            server.start()
        for server in (etcd, zookeeper):
            server.wait_ready()
        yield {"etcd": etcd.host, "etcd3": etcd.host, "zookeeper": zookeeper.host}
    finally:
        etcd.kill()
        zookeeper.kill()


@pytest.mark.parametrize(
    "name", [*NAMES, *(pytest.param(name, marks=pytest.mark.exhaustive) for name in WIDER)]
)
def test_its_users_log_in_before_and_after_a_failover(
    name: str, dcs: Mapping[str, str], bin_dir: Path
) -> None:
    with Described(name, dcs, bin_dir) as cluster:
        cluster.start().says("CREATE TABLE IF NOT EXISTS kept AS SELECT 7 AS number")
        until("a standby that can take over", lambda: any(map(cluster.can_fail_over, MEMBERS)))
        before = cluster.kill_primary()
        assert cluster.says("SELECT number FROM kept") == [(7,)]
        assert cluster.says("SHOW data_directory") != [(str(before),)]
