"""The harm table's synchronous cluster with TLS, an HAProxy on each member's host, and a host for
the applications, which has a gate if the tool is pgregent."""

import signal
from contextlib import suppress
from pathlib import Path
from typing import Any

from bench.damping import NO_DAMPING
from bench.drivers.results import GATE, HAPROXY
from bench.harm.cluster import DATA, NETWORK, REST, Cluster
from bench.harm.results import PGREGENT, SYNCHRONOUS, Entrant
from pgregent.member.config.connection_strings import Destination
from pgregent.setup.hosts.services import READ_ONLY_PORT, READ_WRITE_PORT
from tests.rigs.certificates import Authority
from tests.rigs.chaos.net import Host, processes_in, run
from tests.rigs.cluster.command import COMMAND
from tests.rigs.cluster.plain import own
from tests.rigs.cluster.processes import send
from tests.rigs.timeouts import cluster_timing

APPLICATIONS = Host("applications", f"{NETWORK}.100", "applications")
USER = "app"
_GATE_PORT = 5432
_ROUND_TRIP_MS = 2
_HAPROXY_FOR_PATRONI = f"""\
global
    maxconn 1000
listen primary
    bind *:{READ_WRITE_PORT}
    mode tcp
    retries 2
    timeout connect 4s
    timeout check 5s
    timeout client 30m
    timeout server 30m
    option httpchk GET /primary
    http-check expect status 200
    default-server check port {REST} inter 3s fall 3 rise 2 on-marked-down shutdown-sessions
"""
"""The timers are those that installations of Patroni commonly have."""


class ClusterWithEntryPoints(Cluster):
    def __init__(self, tool: str, bin_dir: Path, logs: Path) -> None:
        super().__init__(Entrant(tool, SYNCHRONOUS, 3), bin_dir, logs, [APPLICATIONS])
        self.is_pgregent = tool == PGREGENT
        self.switch.delay(_ROUND_TRIP_MS)
        self._authority = Authority(DATA)
        names = ",".join(["DNS:localhost", *(f"IP:{host.address}" for host in self.members)])
        self._certificate, self._key = self._authority.issue("server", names)
        own(self._key)

    def configuration(self, host: Host) -> dict[str, Any]:
        content = super().configuration(host)
        server, shared = content["postgresql"], content["bootstrap"]["dcs"]
        server["parameters"].update(
            ssl="on", ssl_cert_file=str(self._certificate), ssl_key_file=str(self._key)
        )
        # The sessions of a host without power stay for a while.
        shared["postgresql"]["parameters"]["max_connections"] = 200
        if self.is_pgregent:
            shared.update(NO_DAMPING)
            content["pgregent"] = cluster_timing()
        return content

    def start(self) -> None:
        super().start()
        if self.is_pgregent:
            agents = [f"--agent=http://{host.address}:{REST}" for host in self.members]
            gate = (*COMMAND, "gate", *agents, f"--listen=127.0.0.1:{_GATE_PORT}")
            gate += (f"--listen-read-only=127.0.0.1:{READ_ONLY_PORT}",)
            self.spawn(APPLICATIONS, gate, "gate.log")
        for host in self.members:
            self._write_haproxy_file(host)
            self._start_haproxy(host)

    def boot(self, host: Host) -> None:
        super().boot(host)
        self._start_haproxy(host)

    def kill_postgresql(self, host: Host) -> None:
        servers: list[int] = []
        for pid in sorted(processes_in(host.namespace)):
            with suppress(OSError):
                if Path(f"/proc/{pid}/comm").read_text() == "postgres\n":
                    servers.append(pid)
        assert servers, f"PostgreSQL does not run on {host.name}"
        send(servers, signal.SIGKILL)

    def gate(self) -> Destination:
        return self._destination(("localhost", _GATE_PORT))

    def haproxy(self, *hosts: Host) -> Destination:
        return self._destination(*((host.address, READ_WRITE_PORT) for host in hosts))

    def for_readers(self, host: Host) -> dict[str, Destination]:
        """Return the read-only ports of the gate and of this host's HAProxy; Patroni has none."""
        hosts = {GATE: "localhost", HAPROXY: host.address} if self.is_pgregent else {}
        return {way: self._destination((one, READ_ONLY_PORT)) for way, one in hosts.items()}

    def _destination(self, *addresses: tuple[str, int]) -> Destination:
        return Destination(
            addresses=addresses,
            dbname="postgres",
            user=USER,
            sslmode="verify-full",
            sslrootcert=str(self._authority.file),
        )

    def _write_haproxy_file(self, host: Host) -> None:
        if self.is_pgregent:
            text = run(
                *self._haproxy_command("config", host),
                f"--port={READ_WRITE_PORT}",
                f"--ro-port={READ_ONLY_PORT}",
            )
        else:
            servers = (f"    server {one.name} {one.address}:5432\n" for one in self.members)
            text = _HAPROXY_FOR_PATRONI + "".join(servers)
        (DATA / host.name / "haproxy.cfg").write_text(text)

    def _start_haproxy(self, host: Host) -> None:
        self.spawn(host, ("haproxy", "-db", "-f", "haproxy.cfg"), f"{host.name}-haproxy.log")
        if self.is_pgregent:
            self.spawn(host, self._haproxy_command("watch", host), f"{host.name}-watcher.log")

    def _haproxy_command(self, name: str, host: Host) -> tuple[str, ...]:
        files = (str(DATA / member.name / "node.yml") for member in self.members)
        return (*COMMAND, "haproxy", name, *files, f"--socket={DATA / host.name / 'haproxy.sock'}")
