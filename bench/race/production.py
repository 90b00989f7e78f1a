"""The competitors in the production setting: with the files of `pgregent init --pgbackrest`, data,
and a base backup. Needs ADDRESSES on this host."""

import os
import shutil
import signal
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import yaml

from bench.race.competitor import Competitor, Node, write
from bench.race.floor import Floor
from bench.race.packages import Packages
from bench.race.patroni import SCOPE, OnEtcd, PatroniAtItsFastest, PatroniByDefault
from bench.race.pgregent import Pgregent
from bench.timeout import SHORT_TIMEOUT
from bench.workloads import IN_USE, Workload
from pgregent.setup.hosts.layouts import LAYOUTS
from pgregent.setup.hosts.pgbackrest import parse_options
from pgregent.setup.hosts.services import CA, ETC, PGBACKREST, POSTGRESQL_PORT
from tests.rigs.chaos.net import Host
from tests.rigs.cluster.command import COMMAND
from tests.rigs.cluster.plain import SUPERUSER
from tests.rigs.cluster.processes import all_processes, environment, send, titled
from tests.rigs.waiting import until

ADDRESSES = ("192.0.2.1", "192.0.2.2", "192.0.2.3")
_SET_BY_PGREGENT = ("wal_log_hints", "wal_retrieve_retry_interval")
"""`init` writes no line for these parameters, so the others get them from the race."""


class InProduction(Competitor):
    """Each node has an address of its own, and its folder replaces a host's directories."""

    modes = (True,)

    def __init__(
        self,
        packages: Packages,
        synchronous: bool,
        parameters: Mapping[str, str] | None = None,
        hosts: Sequence[Host] = (),
    ) -> None:
        super().__init__(packages, synchronous, parameters, hosts)
        self.parameters = {name: self.parameters[name] for name in _SET_BY_PGREGENT}
        self._passfile = self.base / "clients.pgpass"
        ca = self.base / "init" / CA
        login = f"sslmode=verify-full sslrootcert={ca} passfile={self._passfile}"
        self.nodes = [
            replace(node, port=POSTGRESQL_PORT, local_address=address, secure_login=login)
            for node, address in zip(self.nodes, ADDRESSES, strict=True)
        ]

    def start(self) -> None:
        if not shutil.which("pgbackrest", path=self.environment["PATH"]):
            raise RuntimeError("pgbackrest is missing: install its package")
        generated = self.base / "init"
        hosts = [f"{node.name}={node.address}" for node in self.nodes]
        options = ("--scope", SCOPE, "--pgbackrest", str(self.base / "repository"))
        self.run([*COMMAND, "init", "-o", str(generated), *hosts, *options], self.base)
        # All competitors and the clients log in as postgres, with only a password.
        file = generated / "cluster.yml"
        file.write_text(file.read_text().replace("closed_proxies: true\n", ""))
        self.run([*COMMAND, "init", "-o", str(generated)], self.base)
        for node in self.nodes:
            _install(generated / node.name, node)
        write(self._passfile, f"*:*:*:{SUPERUSER}:{self.superuser_password()}\n")
        super().start()

    def generated(self, node: Node) -> dict[str, Any]:
        """Return the content of the node's agent.yml."""
        return yaml.safe_load((node.folder / "agent.yml").read_text())

    def superuser_password(self) -> str:
        logins = self.generated(self.nodes[0])["postgresql"]["authentication"]
        return logins["superuser"]["password"]

    def environment_in(self, folder: Path) -> Mapping[str, str]:
        return {
            **self.environment,
            "PGBACKREST_CONFIG": str(folder / PGBACKREST),
            "PGBACKREST_LOCK_PATH": str(folder / "locks"),
            "PGBACKREST_LOG_PATH": str(folder),
        }

    def fill(self, workload: Workload) -> None:
        """Load the data and back it up, and leave nothing to write to the disk."""
        self.create_stanza(self.wait_ready())
        replace(workload, name=IN_USE).create_tables(self.bin_dir, self.dsn)
        self.back_up(self.wait_ready())
        for node in self.nodes:
            self.run_query(node, "CHECKPOINT")
        os.sync()

    def create_stanza(self, primary: Node) -> None:
        """The server's `archive_command` fails until then, but holds the lock for a moment."""

        def create() -> bool:
            self.run(["pgbackrest", f"--stanza={SCOPE}", "stanza-create"], primary.folder)
            return True

        until("the stanza is created", create, ignoring=RuntimeError)

    def back_up(self, primary: Node) -> None:
        self.run(["pgbackrest", f"--stanza={SCOPE}", "--type=full", "backup"], primary.folder)

    def processes_of(self, node: Node) -> list[int]:
        return [*_pgbackrest_below(node.folder), *super().processes_of(node)]

    def close(self) -> None:
        send(_pgbackrest_below(self.base), signal.SIGKILL)
        super().close()


def _install(generated: Path, node: Node) -> None:
    """Copy the files of a host to the node's folder, and change only their paths."""
    places = {
        str(ETC): node.folder,
        LAYOUTS["debian"].data_dir: node.data_dir,
        "/var/run/postgresql": node.folder,
    }
    for file in filter(Path.is_file, generated.iterdir()):
        text = file.read_text()
        for usual, own in places.items():
            text = text.replace(usual, str(own))
        write(node.folder / file.name, text)


def _pgbackrest_below(folder: Path) -> list[int]:
    """The process that archives asynchronously detaches itself, and names no folder."""
    running = titled(all_processes(), "pgbackrest")
    return [pid for pid in running if f"PGBACKREST_CONFIG={folder}/" in environment(pid)]


class FloorInProduction(InProduction, Floor):
    """Replicates as the superuser."""

    def initdb(self, node: Node, **parameters: str) -> None:
        file = self.generated(node)
        shared = file["bootstrap"]["dcs"]["postgresql"]["parameters"]
        super().initdb(node, **parameters, **shared, **file["postgresql"]["recovery_conf"])
        replication = (f"hostssl replication {SUPERUSER} {a}/32 scram-sha-256" for a in ADDRESSES)
        lines = [*file["postgresql"]["pg_hba"], *replication]
        (node.data_dir / "pg_hba.conf").write_text("\n".join(lines) + "\n")
        password = self.superuser_password()
        write(node.folder / "role.sql", f"ALTER ROLE {SUPERUSER} PASSWORD '{password}'\n")
        script = "exec postgres --single -D data --synchronous_commit=local postgres < role.sql"
        self.run(["sh", "-c", script], node.folder)

    def server_options(self, node: Node) -> list[str]:
        own = self.generated(node)["postgresql"]["parameters"] | {"listen_addresses": node.address}
        return [*super().server_options(node), *(f"--{k}={v}" for k, v in own.items())]


class OnEtcdInProduction(InProduction, OnEtcd):
    """etcd has three members, which are never killed."""

    def start_etcd(self) -> None:
        for node in self.nodes:
            variables = parse_options((node.folder / "etcd.env").read_text())
            variables["ETCD_DATA_DIR"] = str(self.base / f"etcd-{node.name}")
            # In the arguments, the paths of the certificates would make etcd a part of the node.
            lines = (f"export {name}='{value}'\n" for name, value in variables.items())
            script = write(self.base / f"etcd-{node.name}.sh", f"{''.join(lines)}exec etcd\n")
            self.spawn(["sh", str(script)], self.base)
        script = f". {self.nodes[0].folder}/env; until etcdctl endpoint health; do sleep 0.2; done"
        self.run(["sh", "-c", script], self.base)

    def rest_address(self, node: Node) -> str:
        return self.generated(node)["restapi"]["listen"]

    def configuration(self, node: Node) -> dict[str, Any]:
        file = self.generated(node)
        file["bootstrap"]["dcs"].update(self.timers)
        file["postgresql"]["bin_dir"] = str(self.bin_dir)
        return file


class PgregentInProduction(OnEtcdInProduction, Pgregent):
    def configuration(self, node: Node) -> dict[str, Any]:
        file = super().configuration(node)
        file["bootstrap"]["dcs"].update(SHORT_TIMEOUT)
        return file

    def create_stanza(self, primary: Node) -> None:
        """The schedule begins with a backup and its test, which must not run during a round."""
        self.wait_for(
            "the first backup is tested",
            lambda: any(self.base.glob("*/data.pgregent/backup-tests.json")),
            every=0.2,
        )

    def back_up(self, primary: Node) -> None:
        file = str(self.file(primary))
        self.run([*COMMAND, "backup", "run", "--type=full", "-c", file], primary.folder)


class _PatroniInProduction(OnEtcdInProduction):
    def configuration(self, node: Node) -> dict[str, Any]:
        """Remove pgregent's own keys, and add what pgregent does by default."""
        file = super().configuration(node)
        del file["pgregent"], file["bootstrap"]["pg_buffercache"]
        for section in (file["restapi"], file["postgresql"]):
            section["connect_address"] = section["listen"]
        file["postgresql"]["pgpass"] = str(node.folder / "pgpass")
        file["bootstrap"]["initdb"] = ["data-checksums"]
        shared = file["bootstrap"]["dcs"]["postgresql"]
        shared["use_pg_rewind"] = True
        shared["parameters"].update(self.parameters)
        return file


class PatroniByDefaultInProduction(_PatroniInProduction, PatroniByDefault):
    pass


class PatroniAtItsFastestInProduction(_PatroniInProduction, PatroniAtItsFastest):
    pass


IN_PRODUCTION: Mapping[type[Competitor], type[Competitor]] = {
    Floor: FloorInProduction,
    Pgregent: PgregentInProduction,
    PatroniAtItsFastest: PatroniAtItsFastestInProduction,
    PatroniByDefault: PatroniByDefaultInProduction,
}
