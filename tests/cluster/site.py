"""A cluster whose agents run from configuration files, as on several hosts. Its members can follow
those of another site."""

import json
import shutil
import signal
import sys
import urllib.error
import urllib.request
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import psycopg
import yaml

from tests import patience, preloaded
from tests.cluster.command import COMMAND, Finished, clean_environment, run_cli
from tests.cluster.plain import as_servers_user, own
from tests.cluster.processes import kill_all_of, wait_for
from tests.places import make_directory
from tests.ports import free_ports

HOST = "127.0.0.1"
PASSWORD = "secret of both sites"
WITHIN_S = 60.0


class Site:
    """Use as a context manager. `tags` are those of each member, `dcs` the dynamic configuration
    that the cluster begins with."""

    def __init__(
        self,
        bin_dir: Path,
        names: Sequence[str],
        dcs: Mapping[str, Any] | None = None,
        tags: Mapping[str, Mapping[str, Any]] | None = None,
    ) -> None:
        self.base = make_directory("pgregent-site-")
        self.names, self.bin_dir = names, bin_dir
        self.dcs, self._tags = dcs or {}, tags or {}
        self.postgresql: Mapping[str, Any] = {}
        """Further keys of this section in the members' files."""
        self.sites: Mapping[str, str] = {}
        """The key `site` of the members that have one."""
        self.store: Mapping[str, Any] = {}
        """The section of the DCS in these files; a file is the DCS if there is none."""
        ports = free_ports(2 * len(names))
        self.ports = dict(zip(names, ports[::2], strict=True))
        self.rest = dict(zip(names, ports[1::2], strict=True))
        self._agents: dict[str, preloaded.Process] = {}

    def __enter__(self) -> "Site":
        return self

    def __exit__(self, *_: object) -> None:
        kill_all_of(self.base)
        for agent in self._agents.values():
            agent.wait(10)
        shutil.rmtree(self.base)

    def start(self, *names: str, release: Path | None = None) -> "Site":
        """Start the agents of these members, or of all. `release` is the source of an earlier
        release."""
        source = {"PYTHONPATH": str(release)} if release is not None else {}
        for name in names or self.names:
            self._launch(name, "agent.log", [*COMMAND, "agent"], source)
        return self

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
        with (self._write(name) / log_name).open("ab") as log:
            words = [*command, str(self.file(name))]
            self._agents[name] = preloaded.start(words, clean_environment(**variables), log)

    def _write(self, name: str) -> Path:
        """Write a member's configuration file."""
        place = self.base / name
        place.mkdir(exist_ok=True)
        own(place)
        self.file(name).write_text(yaml.safe_dump(self._document(name, place)))
        own(self.file(name))
        return place

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        login = {"password": PASSWORD}
        return {
            "scope": "site",
            "name": name,
            **({"site": self.sites[name]} if name in self.sites else {}),
            **(self.store or {"local": {"path": str(self.base / "dcs.sqlite")}}),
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
            "bootstrap": {"dcs": {**self.dcs}},
            "pgregent": patience.cluster_timing(),
            "tags": {**self._tags.get(name, {})},
        }

    def kill(self, name: str) -> None:
        """Kill all processes of a member, as when its host dies."""
        kill_all_of(self.base / name)
        self._agents[name].wait(10)

    def restart_agent(self, name: str) -> None:
        """Start the next agent once the member's agent has ended."""
        self._agents[name].wait(WITHIN_S)
        self.start(name)

    def stop(self, name: str) -> None:
        """Stop a member's agent cleanly, and PostgreSQL with it."""
        self._agents[name].send_signal(signal.SIGTERM)
        self._agents[name].wait(WITHIN_S)

    def file(self, name: str) -> Path:
        """A member's configuration file."""
        return self.base / name / "agent.yml"

    def cli(self, command: str, *arguments: str, timeout: float = 90.0) -> Finished:
        """Run a command of the product with a member's file."""
        file = self.file(self.names[0])
        return run_cli(command, "-c", str(file), *arguments, timeout=timeout)

    def on_host(self, name: str, *command: str) -> Finished:
        """Run a command of the product that takes a member's file."""
        return run_cli(*command, str(self.file(name)), timeout=60)

    def get(self, name: str, path: str) -> tuple[int, Any]:
        """The status code and the document of a GET request to a member's agent."""
        url = f"http://{HOST}:{self.rest[name]}{path}"
        try:
            with urllib.request.urlopen(url, timeout=5) as answer:
                return int(answer.status), json.loads(answer.read())
        except urllib.error.HTTPError as error:
            return error.code, json.loads(error.read())
        except OSError:
            return 0, {}

    def wait_json(self, name: str, path: str, key: str, value: object) -> None:
        """Wait until this key of a document has this value."""

        def there() -> bool:
            return bool(self.get(name, path)[1].get(key) == value)

        wait_for(f"{path}: {key}", there, timeout=WITHIN_S)

    def patch(self, name: str, path: str, changes: Mapping[str, Any]) -> int:
        """The status code of a PATCH request to a member's agent."""
        url, body = f"http://{HOST}:{self.rest[name]}{path}", json.dumps(changes).encode()
        asked = urllib.request.Request(url, body, method="PATCH")
        with urllib.request.urlopen(asked, timeout=30) as answer:
            return int(answer.status)

    def post(self, name: str, path: str, asked: Mapping[str, Any]) -> tuple[int, str]:
        """The status code and the text of a POST request to a member's agent."""
        url, body = f"http://{HOST}:{self.rest[name]}{path}", json.dumps(asked).encode()
        try:
            with urllib.request.urlopen(url, body, timeout=30) as answer:
                return int(answer.status), answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def passes(self, path: str) -> list[str]:
        """The members that pass a health check."""
        return [name for name in self.names if self.get(name, path)[0] == 200]

    def wait_for(self, path: str, *names: str, timeout: float = WITHIN_S) -> str:
        """Wait until exactly these members pass a health check, or if none is named, one member
        does; returns the first."""
        found: list[str] = []

        def there() -> bool:
            found[:] = self.passes(path)
            return set(found) == set(names) if names else len(found) == 1

        try:
            wait_for(f"{names or 'one'} to pass {path}", there, timeout=timeout)
        except AssertionError as error:
            raise AssertionError(f"{error}; {found} do\n{self.tail()}") from None
        return found[0]

    def conninfo(self, name: str) -> str:
        """The superuser's connection string for a member."""
        login = f"user=postgres password='{PASSWORD}' dbname=postgres connect_timeout=5"
        return f"host={HOST} port={self.ports[name]} {login}"

    def sql(self, name: str, query: str) -> list[tuple[Any, ...]]:
        """Run a statement on a member."""
        with psycopg.connect(self.conninfo(name), autocommit=True) as conn:
            found = conn.execute(query.encode())
            return found.fetchall() if found.description else []

    def wait_sql(self, name: str, query: str, expected: Sequence[tuple[Any, ...]]) -> None:
        """Wait until a query has this answer on a member."""
        last: list[object] = []

        def there() -> bool:
            try:
                last[:] = [self.sql(name, query)]
            except psycopg.Error as error:
                last[:] = [error]
            return last == [list(expected)]

        try:
            wait_for(f"{expected} at {name}", there, timeout=WITHIN_S)
        except AssertionError as error:
            raise AssertionError(f"{error}; {query}: {last}\n{self.tail()}") from None

    def tail(self) -> str:
        """The last lines of all logs."""
        logs = sorted(self.base.glob("*/*.log")) + sorted(self.base.glob("*/log/*.log"))
        return "\n".join(
            f"--- {log.relative_to(self.base)}\n" + "\n".join(log.read_text().splitlines()[-25:])
            for log in logs
        )
