"""Runs a cluster whose members are started from configuration files, as on several hosts."""

import http.client
import json
import os
import signal
import sys
import urllib.error
import urllib.request
from base64 import b64decode
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Literal, Self

import yaml
from kazoo.exceptions import NoNodeError
from psycopg.conninfo import make_conninfo

from pgregent.common.ports.time_limits import time_limit
from tests.rigs import preloaded, timeouts
from tests.rigs.cluster.command import COMMAND, Finished, clean_environment, run_cli
from tests.rigs.cluster.nodes import Member, NodeProcesses, Nodes
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.cluster.processes import alive, belonging_to, command_line, kill_all_of
from tests.rigs.dcs.consul_servers import ConsulServer
from tests.rigs.dcs.etcd_servers import EtcdServer, to_base64
from tests.rigs.dcs.zookeeper_servers import ZookeeperServer, operator
from tests.rigs.logins import cheap_verifier
from tests.rigs.places import make_directory
from tests.rigs.ports import free_ports
from tests.rigs.waiting import LIMIT_S, until

HOST = "127.0.0.1"
PASSWORD = "secret of all members"

Dcs = Literal["local", "etcd", "zookeeper"]


class ConfiguredCluster(Nodes):
    """A cluster in which the test starts each member's manager: an agent, or Patroni.

    Use it as a context manager. At first only the DCS runs. `start` and `start_patroni` write a
    member's file and start its manager. A manager that exits is not restarted.

    `dynamic` is the dynamic configuration that the cluster begins with; the cluster is asynchronous
    unless that has `synchronous_mode`. `tags` has each member's tags. The cluster's directory is in
    `parent`, if that is given.
    """

    scope = "demo"
    password = PASSWORD
    """The password of the superuser and of the replication user."""

    def __init__(
        self,
        bin_dir: Path,
        names: Sequence[str],
        dynamic: Mapping[str, Any] | None = None,
        tags: Mapping[str, Mapping[str, Any]] | None = None,
        *,
        dcs: Dcs = "local",
        parent: Path | None = None,
    ) -> None:
        super().__init__()
        self.base = make_directory("pgregent-hosts-", parent)
        self.names, self.bin_dir = names, bin_dir
        self.dynamic, self._tags = dynamic or {}, tags or {}
        self.postgresql: Mapping[str, Any] = {}
        """Further keys for the section `postgresql` of the members' files."""
        self.sites: Mapping[str, str] = {}
        """The key `site` of the members that have one."""
        self.store: Mapping[str, Any] = {"local": {"path": str(self.base / "dcs.sqlite")}}
        """The section of the DCS in the members' files."""
        self.dcs_server: Any = None
        """The server of that DCS, which starts and ends with the cluster."""
        if dcs == "etcd":
            self.dcs_server = EtcdServer(self.base / dcs)
            self.store = {"etcd3": {"hosts": [self.dcs_server.host]}}
        elif dcs == "zookeeper":
            self.dcs_server = ZookeeperServer(self.base / dcs, {})
            self.store = {"zookeeper": {"hosts": [self.dcs_server.host]}}
        ports = free_ports(2 * len(names))
        self.ports = dict(zip(names, ports[::2], strict=True))
        self.rest = dict(zip(names, ports[1::2], strict=True))
        for name in names:
            url = f"http://{HOST}:{self.rest[name]}"
            self.members[name] = Member(name, self.base / name / "data", self.ports[name], url)
        self.dsn = self._conninfo(*self.ports.values(), target_session_attrs="primary")
        self._managers: dict[str, preloaded.Process] = {}

    def _set_up(self) -> None:
        if self.dcs_server:
            self.dcs_server.start()
            self.dcs_server.wait_ready()

    def close(self) -> None:
        if self.dcs_server:
            self.dcs_server.kill()
        super().close()

    # --- files -----------------------------------------------------------------------------------

    def file(self, name: str) -> Path:
        """Return a member's configuration file."""
        return self.base / name / "agent.yml"

    def write_file(self, name: str, **sections: Any) -> None:
        """Write a member's configuration file, with these further sections."""
        place = self.base / name
        place.mkdir(exist_ok=True)
        own(place)
        document = self._document(name, place) | sections
        if timing := timeouts.cluster_timing():
            document["pgregent"] = timing | document.get("pgregent", {})
        self.file(name).write_text(yaml.safe_dump(document))
        own(self.file(name))

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        login = {"password": self.password}
        return {
            "scope": self.scope,
            "name": name,
            **({"site": self.sites[name]} if name in self.sites else {}),
            **self.store,
            "restapi": {"listen": f"{HOST}:{self.rest[name]}"},
            "postgresql": {
                "listen": f"{HOST}:{self.ports[name]}",
                "connect_address": f"{HOST}:{self.ports[name]}",
                "data_dir": str(place / "data"),
                "bin_dir": str(self.bin_dir),
                "authentication": {
                    "superuser": {"username": "postgres", **login},
                    "replication": {"username": "standby", **login},
                },
                **self.postgresql,
            },
            "bootstrap": {"dcs": {"synchronous_mode": False, **self.dynamic}},
            "tags": {**self._tags.get(name, {})},
        }

    def logs(self) -> Iterable[Path]:
        patterns = ("*.log", "*/*.log", "*/log/*")
        return [log for pattern in patterns for log in sorted(self.base.glob(pattern))]

    # --- processes -------------------------------------------------------------------------------

    def start(self, *names: str, release: Path | None = None) -> Self:
        """Start the agents of these members, or of all. `release` is the source of an earlier
        release."""
        source = {"PYTHONPATH": str(release)} if release is not None else {}
        for name in names or self.names:
            self._launch(name, "agent.log", [*COMMAND, "agent"], source)
        return self

    def start_stopped(self) -> None:
        """Start the agent of every member whose manager has ended."""
        for name, manager in [*self._managers.items()]:
            if not alive(manager.pid):
                self.restart_agent(name)

    def restart_agent(self, name: str) -> None:
        """Start the next agent once the member's agent has ended."""
        self._managers[name].wait(LIMIT_S)
        self.start(name)

    def start_patroni(self, *names: str) -> None:
        """Start Patroni with these members' files."""
        for name in names:
            command = [*as_servers_user(), sys.executable, "-m", "patroni"]
            # By default all Patronis of a user write ~/pgpass, and overwrite each other's entry.
            passfile = {"PATRONI_POSTGRESQL_PGPASS": str(self.base / name / "pgpass")}
            self._launch(name, "patroni.log", command, passfile)

    def _launch(
        self, name: str, log_name: str, command: Sequence[str], variables: Mapping[str, str]
    ) -> None:
        """Start a command that takes the member's file as its last argument."""
        self.write_file(name)
        with (self.base / name / log_name).open("ab") as log:
            words = [*command, str(self.file(name))]
            self._managers[name] = preloaded.start(
                words, clean_environment(**variables), log, mounts=self._mounts(name)
            )
        self._started.append(self._managers[name])

    def _mounts(self, name: str) -> Sequence[str]:
        """Return the prefix that runs a command in the member's own mount namespace, if any."""
        return ()

    def stop(self, *names: str) -> None:
        """Send SIGTERM to the managers of these members at once, and wait until they have ended."""
        for name in names:
            self._managers[name].send_signal(signal.SIGTERM)
        for name in names:
            self._managers[name].wait(LIMIT_S)

    def kill(self, name: str) -> None:
        """Kill all processes of a member, as when its host dies."""
        kill_all_of(self.base / name)
        self._managers[name].wait(LIMIT_S)

    def node(self, name: str) -> NodeProcesses:
        found, agent = self.all_processes_of(name), self._managers[name].pid
        pid_file = self.members[name].data_dir / "postmaster.pid"
        postmaster = self.postmaster(name) if pid_file.exists() else None
        return NodeProcesses(
            agent if alive(agent) else None,
            next(filter(_is_guard, found), None),
            postmaster if postmaster in found else None,
        )

    def all_processes_of(self, name: str) -> set[int]:
        return belonging_to(self.base / name)

    # --- commands, SQL and the DCS ---------------------------------------------------------------

    def cli(self, *arguments: str, timeout: float = LIMIT_S) -> Finished:
        """Run a pgregent command with the first member's configuration file."""
        return self.cli_of(self.names[0], *arguments, timeout=timeout)

    def cli_of(
        self, name: str, *arguments: str, timeout: float = LIMIT_S, typed: str = ""
    ) -> Finished:
        """Run a pgregent command with this member's configuration file."""
        # The relative path keeps the command from counting as a member's process.
        file = str(self.file(name).relative_to(self.base))
        return run_cli(*arguments, "-c", file, timeout=timeout, cwd=self.base, typed=typed)

    def on_host(self, name: str, *command: str) -> Finished:
        """Run a pgregent command that takes the member's configuration file as its last
        argument."""
        return run_cli(*command, str(self.file(name)))

    def make_logins_cheap(self, primary: str) -> None:
        """Save CPU time if agents and commands will log in very often."""
        self.sql(primary, f"ALTER ROLE postgres PASSWORD '{cheap_verifier(self.password)}'")

    def _conninfo(self, *ports: int, **options: Any) -> str:
        address = {"host": ",".join([HOST] * len(ports)), "port": ",".join(map(str, ports))}
        login = {"user": "postgres", "password": self.password, "dbname": "postgres"}
        return make_conninfo("", **address, **login, **options)

    def with_password(self, **changed: Any) -> str:
        return make_conninfo(self.dsn, **changed)

    def direct(self, name: str) -> str:
        return self._conninfo(self.ports[name], connect_timeout=round(time_limit(5)))

    def patroni_key(self, name: str) -> str | None:
        """Return the value of one of Patroni's keys, such as `leader`."""
        key, server = f"/service/{self.scope}/{name}", self.dcs_server
        if isinstance(server, EtcdServer):
            found = server.ask("kv/range", {"key": to_base64(key)}).get("kvs", [])
            return b64decode(found[0]["value"]).decode() if found else None
        if isinstance(server, ConsulServer):
            value = server.ask_bytes("GET", f"kv{key}?raw")
            return None if value is None else value.decode()
        with operator(server.host) as client:
            try:
                return client.get(key)[0].decode()
            except NoNodeError:
                return None

    # --- the REST API ----------------------------------------------------------------------------

    def _request(
        self, name: str, method: str, path: str, body: object, timeout: float
    ) -> tuple[int, str]:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.members[name].api_url + path, data, method=method)
        try:
            with urllib.request.urlopen(request, timeout=timeout) as answer:
                return int(answer.status), answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def get(self, name: str, path: str) -> tuple[int, Any]:
        """Return the status code and the JSON of a GET request, or (0, {}) if there is no
        answer."""
        try:
            code, text = self._request(name, "GET", path, None, time_limit(5))
        except OSError, http.client.HTTPException:
            return 0, {}
        return code, json.loads(text)

    def patch(self, name: str, path: str, changes: Mapping[str, Any]) -> int:
        """Return the status code of a PATCH request."""
        return self._request(name, "PATCH", path, changes, LIMIT_S)[0]

    def post(self, name: str, path: str, asked: Mapping[str, Any]) -> tuple[int, str]:
        """Return the status code and the text of a POST request."""
        return self._request(name, "POST", path, asked, LIMIT_S)

    def wait_json(self, name: str, path: str, key: str, value: object) -> None:
        """Wait until the JSON that the member serves at `path` has this value for `key`."""
        until(f"{key} is {value} in {path}", lambda: self.get(name, path)[1].get(key) == value)

    def passes(self, path: str) -> list[str]:
        """Return the members that pass a health check."""
        return [name for name in self.names if self.get(name, path)[0] == 200]

    def wait_passing(self, path: str, *names: str, timeout: float = LIMIT_S) -> str:
        """Wait until exactly these members pass a health check, or if none is named, one member
        does. Return the first."""

        def first() -> str:
            found = self.passes(path)
            assert set(found) == set(names) if names else len(found) == 1, f"{found} pass"
            return found[0]

        what = f"{path} is passed by {names or 'one member'}"
        return until(what, first, timeout=timeout, ignoring=AssertionError)


def _is_guard(pid: int) -> bool:
    return any("guard" in os.path.basename(word) for word in command_line(pid)[:4])
