"""Runs a monitored cluster with backups: three hosts, each with an agent and an etcd server, and
two pgBackRest repositories outside them. The settings for backups are those that `init` writes."""

import shutil
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from tests.monitoring.promise.prometheus import Prometheus
from tests.rigs.cluster.command import clean_environment, run_cli
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.plain import as_postgres, own
from tests.rigs.cluster.processes import send
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.ports import free_port
from tests.rigs.waiting import LIMIT_S, until

LONG_S = 4 * LIMIT_S
"""The time limit for work with backups."""
_DOCTOR = {"interval": 2, "probe_interval": 10}
CHECKED_S = 15
"""Within so many seconds, the agents run all checks. They read the repositories least often."""
ENDED_S = 3
"""An alert that stays away for so many seconds is absent from a later scrape too."""
_BATCH = 100


def directory(path: Path) -> Path:
    """Create a directory of PostgreSQL's user."""
    path.mkdir(mode=0o700)
    own(path)
    return path


class Production(ConfiguredCluster):
    """`rows` counts the rows of the table `orders` whose commits were acknowledged."""

    scope = "main"

    def __init__(self, bin_dir: Path) -> None:
        super().__init__(bin_dir, ("a", "b", "c"))
        self.rows = 0
        self.is_destroyed = False
        self.repositories = [directory(self.base / name) for name in ("near", "far")]
        peers = {f"etcd-{name}": free_port() for name in self.names}
        ensemble = {"initial-cluster": ",".join(f"{n}=http://{HOST}:{p}" for n, p in peers.items())}
        self.etcd = {
            name: EtcdServer(self.base / folder, ensemble, peer_port=port)
            for name, (folder, port) in zip(self.names, peers.items(), strict=True)
        }
        self.store = {"etcd3": {"hosts": [server.host for server in self.etcd.values()]}}
        self.prometheus = Prometheus(self.base / "prometheus", map(self.target, self.names))

    def _set_up(self) -> None:
        for server in self.etcd.values():
            server.start()
        self._generate_files()
        for server in self.etcd.values():
            server.wait_ready()
        self.start().wait_healthy(LONG_S)
        self.prometheus.start()
        self.sql(self.primary(), "CREATE TABLE orders (id int PRIMARY KEY)")
        self.commit()
        self.prometheus.wait_ready()
        until(
            "each repository has a backup",
            lambda: all(any(r.glob("backup/main/*F/backup.manifest")) for r in self.repositories),
            timeout=LONG_S,
        )
        until("the scheduled test has a result", self.test_results, timeout=LONG_S)
        self.prometheus.wait_silent(ENDED_S)

    def test_results(self) -> list[Path]:
        """Return the files in which the agents have saved the results of backup tests."""
        return [*self.base.glob("*/data.pgregent/backup-tests.json")]

    def close(self) -> None:
        for server in (self.prometheus, *self.etcd.values()):
            server.kill()
        super().close()

    def target(self, name: str) -> str:
        return f"{HOST}:{self.rest[name]}"

    # --- files -----------------------------------------------------------------------------------

    def _generate_files(self) -> None:
        out = self.base / "init"
        hosts = (f"db{n}=192.0.2.{n}" for n in (1, 2, 3))
        options = ("--pgbackrest", str(self.repositories[0]), "--wal-segment-size", "4")
        done = run_cli("init", "-o", str(out), *hosts, *options)
        assert done.code == 0, done.message
        self._generated = yaml.safe_load((out / "db1/agent.yml").read_text())
        self._pgbackrest = (out / "db1/pgbackrest.conf").read_text()
        for name in self.names:
            self.write_pgbackrest_file(directory(self.base / name), self.ports[name])

    def write_pgbackrest_file(self, host: Path, port: int, only: Path | None = None) -> None:
        """Write the host's pgbackrest.conf, with both repositories or with `only` this one."""
        near, far = self.repositories
        second = "" if only else f"repo2-path={far}\nrepo2-retention-full=2\n"
        own_paths = f"lock-path={host}/lock\nlog-path={directory(host / 'log')}\n"
        changes = {
            self._generated["postgresql"]["data_dir"]: f"{host}/data",
            "=/var/run/postgresql\n": f"={host}\npg1-port={port}\npg1-user=postgres\n",
            f"repo1-path={near}\n": f"repo1-path={only or near}\n{second}{own_paths}",
        }
        text = self._pgbackrest
        for old, new in changes.items():
            assert old in text, old
            text = text.replace(old, new)
        (host / "pgbackrest.conf").write_text(text)

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        generated = self._generated
        document = super()._document(name, place)
        document["bootstrap"] = generated["bootstrap"]
        document["pgregent"] = {"backup": generated["pgregent"]["backup"], "doctor": _DOCTOR}
        document["postgresql"] |= {
            "recovery_conf": generated["postgresql"]["recovery_conf"],
            "parameters": {"unix_socket_directories": str(place), "shared_buffers": "16MB"},
            "pg_hba": [
                "local all all trust",
                f"host all all {HOST}/32 scram-sha-256",
                f"host replication all {HOST}/32 scram-sha-256",
            ],
        }
        return document

    def write_file(self, name: str, **sections: Any) -> None:
        """Write the file only once, so that edits outlast a restart of the agent."""
        if not self.file(name).exists():
            super().write_file(name, **sections)

    # --- processes -------------------------------------------------------------------------------

    def _launch(
        self, name: str, log_name: str, command: Sequence[str], variables: Mapping[str, str]
    ) -> None:
        super()._launch(name, log_name, command, {**variables, **_variables(self.base / name)})

    def reload(self, name: str) -> None:
        send([self._managers[name].pid], signal.SIGHUP)

    def renew_agent(self, name: str) -> None:
        """Restart an agent, while its PostgreSQL keeps running."""
        send([self._managers[name].pid], signal.SIGUSR1)
        self.restart_agent(name)
        until("the agent answers", lambda: self.get(name, "/patroni")[0])
        self.wait_healthy()

    def destroy_host(self, name: str) -> None:
        """Kill all that runs on a host, and delete its disk."""
        self.is_destroyed = True
        self.etcd[name].kill()
        self.kill(name)
        self.etcd[name].wipe()
        shutil.rmtree(self.base / name)

    def command(self, *words: str) -> None:
        """Run a pgregent command that has to succeed."""
        done = self.cli(*words, timeout=LONG_S)
        assert done.code == 0, f"{' '.join(words)}: {done.message}"

    def run_on(self, host: Path, *command: object) -> subprocess.CompletedProcess[str]:
        """Run a program as PostgreSQL's user; the caller judges its exit code."""
        identity = as_postgres()
        return subprocess.run(
            [*map(str, command)],
            cwd=host,
            env=clean_environment(**_variables(host)),
            user=identity.user,
            group=identity.group,
            extra_groups=identity.extra_groups,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=LONG_S,
            check=False,
        )

    # --- rows ------------------------------------------------------------------------------------

    def commit(self) -> str:
        """Commit more rows, complete their WAL segment, and return its name."""
        primary = self.primary()
        numbers = f"generate_series({self.rows + 1}, {self.rows + _BATCH})"
        self.sql(primary, f"INSERT INTO orders SELECT {numbers}")
        self.rows += _BATCH
        ((segment,),) = self.sql(primary, "SELECT pg_walfile_name(pg_switch_wal() - 1)")
        return segment

    def commit_and_archive(self) -> str:
        """Like `commit`, and wait until PostgreSQL takes the segment for archived."""
        segment = self.commit()
        status = self.members[self.primary()].data_dir / "pg_wal/archive_status"
        until(f"{segment} is archived", lambda: not (status / f"{segment}.ready").exists())
        return segment


def _variables(host: Path) -> dict[str, str]:
    return {"PGBACKREST_CONFIG": str(host / "pgbackrest.conf")}
