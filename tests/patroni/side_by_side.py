"""Runs the same operations under Patroni or pgregent, with the same files and environment.

It records everything that an operator's scripts and tools could observe, so that a test can compare
the two.
"""

import http.client
import json
import re
import shutil
import subprocess
import urllib.request
from collections import defaultdict
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import psycopg
import yaml

from tests.rigs import timeouts
from tests.rigs.cluster.command import clean_environment
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.cluster.processes import kill_all_of
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.waiting import LIMIT_S, until

Seen = dict[tuple[str, str], dict[str, object]]
"""The observations of a run. For each (kind, name), it has the value found at each step."""

MEMBERS: tuple[str, ...] = ("n1", "n2")
ACTIONS = ("on_start", "on_stop", "on_restart", "on_reload", "on_role_change")
BY_HAND = {
    "pg_hba.conf": "# By hand.\nlocal all all peer map=staff\n"
    "host all,replication all 127.0.0.1/32 scram-sha-256\n",
    "pg_ident.conf": "staff root postgres\n",
}
OTHER_PASSWORD = "*:*:*:reports:secret\n"
RULES = "SELECT type, database, user_name, address, netmask, auth_method FROM pg_hba_file_rules"
SCRIPT = """#!/bin/sh
# Notes how it was called, in a file that has the name of the call.
case $1 in callback) name=$2-$3;; *) name=$1;; esac
for word; do case $word in --datadir=*) to=${{word#*=}};; --connstring=*) from=${{word#*=}};; esac
done
[ $1 = bootstrap.method ] && [ -e {calls}/$name ] && exit 1 # Only its first try counts.
[ -e "$to" ] && found=exists || found=absent
{{ pwd; echo $found; printf '%s\\t' "$@"; echo; env; }} > {calls}/.$$
mv {calls}/.$$ {calls}/$name
case $1 in
    bootstrap.method) exit 1;;
    create_replica_methods) exec {bin_dir}/pg_basebackup -c fast --no-sync -D "$to" -d "$from";;
esac
"""


class Story:
    """One run of the operations. `command` starts Patroni or an agent. `ports` has the two members'
    PostgreSQL ports, followed by their REST ports."""

    def __init__(
        self, base: Path, bin_dir: Path, ports: Sequence[int], command: Sequence[str]
    ) -> None:
        self._base, self._bin_dir, self._command = base, bin_dir, command
        self._port = dict(zip(MEMBERS, ports[:2], strict=True))
        self._rest = dict(zip(MEMBERS, ports[2:], strict=True))
        self._processes: list[subprocess.Popen[bytes]] = []
        self._seen: Seen = defaultdict(dict)
        base.mkdir()
        self._etcd = EtcdServer(base / "etcd")

    def run(self) -> Seen:
        """Run all operations, remove the cluster, and return the observations."""
        try:
            self._etcd.start()
            self._etcd.wait_ready()
            for name in MEMBERS:
                self._make_host(name)
            self._fail_to_restore()
            self._create()
            self._change()
            self._restart_and_switch_over()
        except AssertionError as error:
            logs = (f"{log}:\n{log.read_text()[-3000:]}" for log in self._base.glob("*.log"))
            raise AssertionError("\n".join((f"{self._command}: {error}", *logs))) from None
        finally:
            kill_all_of(self._base)
            self._etcd.kill()
            for process in self._processes:
                process.wait(LIMIT_S)
            shutil.rmtree(self._base)
        return self._seen

    # --- the story ---------------------------------------------------------------------------

    def _fail_to_restore(self) -> None:
        """Record how a custom bootstrap method is called. It fails, so its separate cluster never
        exists."""
        content = self._content("n1")
        content["scope"] = "restored"
        method = {"command": f"{self._base}/n1/script bootstrap.method", "colour": "green"}
        content["bootstrap"] |= {"method": "mine", "mine": method}
        self._start("n1", content)
        self._called("restore", "n1", "bootstrap.method")
        kill_all_of(self._base / "n1")
        self._processes.pop().wait(LIMIT_S)
        shutil.rmtree(self._base / "n1")
        self._make_host("n1")

    def _create(self) -> None:
        self._start("n1", self._content("n1"))
        self._called("creation", "n1", "post_bootstrap")
        self._called("creation", "n1", "on_start-primary")
        self._until("n1 leads", lambda: self._ask("n1", "GET", "primary"))
        self._start("n2", self._content("n2"))
        self._called("clone", "n2", "create_replica_methods")
        self._called("clone", "n2", "on_start-replica")
        self._look("clone", primary="n1")

    def _change(self) -> None:
        for name in MEMBERS:
            for file, text in BY_HAND.items():
                (self._base / name / "data" / file).write_text(text)
            content = self._content(name)
            content["postgresql"]["parameters"]["temp_buffers"] = "9MB"
            self._write(name, content)
            self._do(name, "POST", "reload", {})
        self._until_set("temp_buffers", "9MB")
        self._called("reload", "n1", "on_reload-primary")
        self._called("reload", "n2", "on_reload-replica")
        self._look("reload", primary="n1")
        self._do("n1", "PATCH", "config", {"postgresql": {"parameters": {"work_mem": "7MB"}}})
        self._until_set("work_mem", "7MB")
        self._look("dynamic change", primary="n1")

    def _restart_and_switch_over(self) -> None:
        self._do("n1", "POST", "restart", {})
        self._called("restart", "n1", "on_restart-primary")
        self._look("restart", primary="n1")
        move = {"leader": "n1", "candidate": "n2"}
        self._do("n1", "POST", "switchover", move)
        self._called("switchover", "n2", "on_role_change-primary")
        self._called("switchover", "n1", "on_role_change-replica")
        self._look("switchover", primary="n2")

    # --- hosts ---------------------------------------------------------------------------------

    def _make_host(self, name: str) -> None:
        host = self._base / name
        for folder in (host, host / "calls", host / "csv"):
            folder.mkdir()
            own(folder)
        (host / "script").write_text(SCRIPT.format(calls=host / "calls", bin_dir=self._bin_dir))
        (host / "script").chmod(0o755)
        (host / "pgpass").write_text(OTHER_PASSWORD)
        (host / "pgpass").chmod(0o600)
        own(host / "pgpass")

    def _content(self, name: str) -> dict[str, Any]:
        host = self._base / name
        script, listen = host / "script", f"127.0.0.1:{self._port[name]}"
        rest = f"127.0.0.1:{self._rest[name]}"
        logging = {"logging_collector": "on", "log_destination": "csvlog", "log_filename": "pg"}
        return {
            "scope": "demo",
            "name": name,
            "restapi": {"listen": rest, "connect_address": rest},
            "etcd3": {"hosts": self._etcd.host},
            "pgregent": timeouts.cluster_timing(),
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {"loop_wait": 1, "postgresql": {"parameters": logging}},
                "pg_hba": ["host all,replication all 10.0.0.0/8 scram-sha-256"],
                "post_bootstrap": f"{script} post_bootstrap",
            },
            "postgresql": {
                "listen": listen,
                "connect_address": listen,
                "data_dir": str(host / "data"),
                "bin_dir": str(self._bin_dir),
                "pgpass": str(host / "pgpass"),
                "authentication": {
                    "superuser": {"username": "postgres"},
                    "replication": {"username": "replicator", "password": "copy"},
                },
                "parameters": {
                    "unix_socket_directories": str(self._base / name / "calls"),
                    "log_directory": str(host / "csv"),
                    "log_rotation_size": "1MB",
                    "shared_buffers": "16MB",
                },
                "callbacks": dict.fromkeys(ACTIONS, f"{script} callback"),
                "create_replica_methods": ["mine"],
                "mine": {"command": f"{script} create_replica_methods", "colour": "green"},
            },
        }

    def _write(self, name: str, content: dict[str, Any]) -> None:
        (self._base / name / "member.yml").write_text(yaml.safe_dump(content))

    def _start(self, name: str, content: dict[str, Any]) -> None:
        self._write(name, content)
        host = self._base / name
        variables = clean_environment(
            HOME=str(host),
            USER="postgres",
            LOGNAME="postgres",
            WALG_FILE_PREFIX="backups",
            PGBACKREST_STANZA="main",
            PG_MALLOC_ARENA_MAX="2",
            KUBERNETES_PORT="1",
            NOTIFY_SOCKET=str(host / "notify"),
            PATRONI_SUPERUSER_PASSWORD="super",
            PATRONI_LOG_LEVEL="INFO",
            PATRONI_FOR_SCRIPTS="yes",
        )
        with (self._base / f"{name}.log").open("ab") as log:
            process = subprocess.Popen(
                [*as_servers_user(), *self._command, str(host / "member.yml")],
                cwd=host,
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self._processes.append(process)

    # --- asking --------------------------------------------------------------------------------

    def _ask(self, name: str, method: str, path: str, body: object = None) -> bytes:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(
            f"http://127.0.0.1:{self._rest[name]}/{path}", data, method=method
        )
        with urllib.request.urlopen(request, timeout=LIMIT_S) as answer:
            return answer.read()

    def _do(self, name: str, method: str, path: str, body: object) -> None:
        try:
            self._ask(name, method, path, body)
        except OSError as error:
            raise AssertionError(f"{method} /{path}: {error}") from None

    def _sql(self, name: str, query: str) -> list[tuple[Any, ...]]:
        login = f"host=127.0.0.1 port={self._port[name]} user=postgres password=super"
        with psycopg.connect(login) as conn:
            cursor = conn.execute(query.encode())
            return cursor.fetchall() if cursor.description else []

    def _until(self, what: str, holds: Callable[[], object]) -> None:
        def so() -> bool:
            ended = any(process.poll() is not None for process in self._processes)
            try:
                if holds():
                    return True
            except OSError, http.client.HTTPException, psycopg.OperationalError:
                pass
            assert not ended, f"it has ended before this: {what}"
            return False

        until(what, so)

    def _until_set(self, parameter: str, value: str) -> None:
        self._until(
            f"{parameter} is {value}",
            lambda: all(self._sql(name, f"SHOW {parameter}") == [(value,)] for name in MEMBERS),
        )

    def _is_whole(self, primary: str) -> bool:
        (standby,) = {*MEMBERS} - {primary}
        members = json.loads(self._ask(primary, "GET", "cluster"))["members"]
        states = {member["name"]: member["state"] for member in members}
        return (
            states == {primary: "running", standby: "streaming"}
            and bool(self._ask(primary, "GET", "primary") and self._ask(standby, "GET", "replica"))
            and self._sql(primary, "SELECT state FROM pg_stat_replication") == [("streaming",)]
        )

    # --- noting --------------------------------------------------------------------------------

    def _look(self, step: str, primary: str) -> None:
        self._until(f"the cluster is healthy after the {step}", lambda: self._is_whole(primary))
        self._until_set("wal_init_zero", "on")  # It is off for a few seconds after a promotion.
        for name in MEMBERS:
            at, host = f"{step}, {name}", self._base / name
            for parameter, value in self._sql(name, "SELECT name, setting FROM pg_settings"):
                # A primary ignores these, and Patroni leaves them there for a while.
                if name != primary or not parameter.startswith("primary_"):
                    self._seen["parameter", parameter][at] = value
            self._seen["view", "pg_hba_file_rules"][at] = self._sql(name, RULES)
            file = host / "calls" / "server"
            self._sql(name, f"COPY (SELECT) TO PROGRAM 'cat > /dev/null; env > {file}'")
            self._variables("server's variable", at, file.read_text().splitlines())
            for path in (*host.glob("[!.]*"), *host.glob("data/[!.]*"), *host.glob("csv/*")):
                self._seen["file", str(path.relative_to(host))][at] = "exists"
            self._seen["content", "pgpass"][at] = OTHER_PASSWORD in (host / "pgpass").read_text()
            for file_name, text in BY_HAND.items():
                is_kept = (host / "data" / file_name).read_text() == text
                self._seen["content", file_name][at] = is_kept

    def _called(self, step: str, name: str, call: str) -> None:
        """Wait for this call of a member's script, and note how it was called."""
        file, at = self._base / name / "calls" / call, f"{step}, {name}, {call}"
        self._until(f"{name} runs {call}", file.exists)
        directory, datadir, line, *variables = file.read_text().splitlines()
        script, *words = line.rstrip("\t").split("\t")
        self._seen["working directory", script][at] = directory
        self._seen["--datadir exists", script][at] = datadir
        self._seen["order of arguments", script][at] = [w.partition("=")[0] for w in words]
        for word in words:
            option, _, value = word.partition("=")
            if option in ("--connstring", "dbname"):
                for key, text in re.findall(r"(\w+)=(\S+)", value if option[0] == "-" else word):
                    self._seen["connection option", key][at] = text
            else:
                self._seen["argument", option][at] = value
        self._variables(
            f"{'callback' if script == 'callback' else 'command'}'s variable", at, variables
        )

    def _variables(self, kind: str, at: str, lines: Sequence[str]) -> None:
        for variable, _, value in (line.partition("=") for line in lines):
            if variable != timeouts.VARIABLE:
                self._seen[kind, variable][at] = value
