"""Runs a cluster in which each member and each DCS server has its own network namespace (a host).

This process, all clients, HAProxy and the gate run on the host `client`.
"""

import shutil
import signal
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from psycopg.conninfo import make_conninfo

from pgregent.common.client.statuses import Statuses, fetch_statuses
from pgregent.operations.client.cluster_dir import (
    ClusterDir,
    Node,
    Server,
    save_cluster,
    write_file,
)
from tests.rigs.chaos import net
from tests.rigs.chaos.dcs import DCS
from tests.rigs.chaos.disks import Disk, make_base, remove_base, thaw_below
from tests.rigs.chaos.services import Service, Services
from tests.rigs.chaos.settings import (
    HOLD_S,
    PASSWORD,
    PORT,
    REPLICATION_PASSWORD,
    REST_PORT,
    SCOPE,
    Settings,
    agent_yaml,
)
from tests.rigs.cluster.checkers.clones import FIRST_START
from tests.rigs.cluster.checkers.redundancy import why_not_redundant
from tests.rigs.cluster.clone_journal import CloneJournal
from tests.rigs.cluster.command import COMMAND, Finished, run_cli
from tests.rigs.cluster.nodes import Member, NodeProcesses, Nodes
from tests.rigs.cluster.plain import own
from tests.rigs.cluster.processes import alive, command_line, send
from tests.rigs.waiting import eventually

CLIENT = "client"
GATE = "gate"
HAPROXY = "haproxy"
_AGENT = Path(__file__).with_name("hooked_agent.py")
_PORTS = {HAPROXY: (6432, 6433), GATE: (7432, 7433)}
_FIRST_RELAYED = 9000
SITE_NAMES = "abc"
_BETWEEN_SITES_S = 0.002
"""The round-trip time between two sites. A round trip passes the link of each site twice."""


class ChaosCluster(Nodes):
    """A cluster whose network and disks can fail.

    Use it as a context manager, in a thread that outlives the cluster. The caller has to call
    `services.look()` regularly, which restarts the processes that have exited.
    """

    def __init__(self, bin_dir: Path, settings: Settings) -> None:
        super().__init__()
        self.settings = settings
        self.bin_dir = bin_dir
        self.base = self.dir = make_base()
        self.net = net.Net()
        self.services = Services()
        self.journal = CloneJournal()
        self.disks: dict[str, Disk] = {}
        self._dcs = DCS[settings.dcs]
        self.dcs_servers = [f"dcs{number}" for number in range(1, settings.dcs_servers + 1)]
        self.names = [f"n{number}" for number in range(1, settings.nodes + 1)]
        self.dsn = self._entry(HAPROXY)
        self.sites = dict(zip(self.names, settings.layout, strict=False))
        if settings.layout:
            self.sites |= dict(zip(self.dcs_servers, SITE_NAMES, strict=True))

    def _entry(self, entry: str, read_only: bool = False) -> str:
        return self.with_password(host="127.0.0.1", port=_PORTS[entry][read_only])

    def with_password(self, **changed: Any) -> str:
        """Return a connection string of the superuser."""
        parts: dict[str, Any] = {"user": "postgres", "password": PASSWORD, "dbname": "postgres"}
        return make_conninfo(**{**parts, "sslmode": "disable", **changed})

    def entries(self, read_only: bool = False) -> dict[str, str]:
        """Return the connection strings of all entry points."""
        return {entry: self._entry(entry, read_only) for entry in _PORTS}

    def other_entries(self) -> dict[str, str]:
        """Return the gate's connection string by its name. `dsn` goes through HAProxy."""
        return {GATE: self._entry(GATE)}

    # --- start and end -------------------------------------------------------------------------

    def start(self) -> None:
        """Create the hosts and start all processes. Clients can write after `wait_redundant`."""
        self.net.__enter__()
        net.enter(self.net.add(CLIENT, 100))
        for site in sorted(set(self.sites.values())):
            self.net.add_site(site, _BETWEEN_SITES_S / 4)
        for number, name in enumerate(self.dcs_servers):
            self.net.add(name, 31 + number, self.sites.get(name, ""))
        for number, name in enumerate(self.names):
            self._make_node(name, 11 + number)
        for name in self.dcs_servers:
            self.services.add(name, self._dcs_server(name))
        for name in self.names:
            self._write_file(name)
            self.services.add(name, self._agent(name))
        self._start_haproxy()
        self._start_gate()

    def _make_node(self, name: str, number: int) -> None:
        host = self.net.add(name, number, self.sites.get(name, ""))
        place = self.base / "nodes" / name
        image = self.base / f"{name}.img"
        self.disks[name] = Disk(image, place)
        self.disks[name].mount()
        own(place)
        api_url = f"http://{host.address}:{REST_PORT}"
        self.members[name] = Member(name, place / "data", PORT, api_url, host.address)
        self.journal.data_dirs[name] = place / "data"
        self.journal.allow(FIRST_START, name)

    def _file(self, name: str) -> Path:
        return self.base / f"{name}.yml"

    def _write_file(self, name: str) -> None:
        text = agent_yaml(
            self.settings,
            name=name,
            nodes={n: m.host for n, m in self.members.items()},
            dcs_servers=[self.net.hosts[server].address for server in self.dcs_servers],
            base=self.base,
            place=self.disks[name].place,
            bin_dir=self.bin_dir,
        )
        write_file(self._file(name), text)

    def set_lease(self, seconds: float) -> None:
        """Change `lease` in every member's file, and make the agents reload it."""
        self.settings = replace(self.settings, lease=seconds)
        for name in self.names:
            self._write_file(name)
            send(filter(None, [self.services.by_name[name].pid]), signal.SIGHUP)

    def _service(self, name: str, host: str, command: Iterable[str], **env: str) -> Service:
        return Service(self.net.hosts[host], [*command], self.base / f"{name}.log", env)

    def _agent(self, name: str) -> Service:
        command = [sys.executable, str(_AGENT), "agent", str(self._file(name))]
        return self._service(name, name, command, CHAOS_DIR=str(self.base), CHAOS_NODE=name)

    def _dcs_server(self, name: str) -> Service:
        addresses = [self.net.hosts[server].address for server in self.dcs_servers]
        number = self.dcs_servers.index(name)
        return self._service(name, name, self._dcs.command(self.base / name, number, addresses))

    def _start_haproxy(self) -> None:
        files = [str(self._file(name)) for name in self.names]
        port, ro_port = map(str, _PORTS[HAPROXY])
        admin = str(self.base / "admin.sock")
        config = str(self.base / "haproxy.cfg")
        done = run_cli(
            *("haproxy", "config", *files, "--port", port, "--ro-port", ro_port),
            *("--stats-port", "7000", "--check-port", "7001", "--socket", admin, "-o", config),
        )
        assert done.code == 0, done.message
        binary = shutil.which("haproxy") or "/usr/sbin/haproxy"
        self.services.add(HAPROXY, self._service(HAPROXY, CLIENT, [binary, "-db", "-f", config]))
        watch = [*COMMAND, "haproxy", "watch", *files, "--socket", admin]
        self.services.add("watch", self._service("watch", CLIENT, watch))

    def _start_gate(self) -> None:
        """Start the gate. With a cluster directory it only queries agents on its own machine, so
        local ports are forwarded to the agents' REST ports."""
        relayed = {name: _FIRST_RELAYED + n for n, name in enumerate(self.names)}
        folder = self.base / "gate"
        (folder / "secrets").mkdir(parents=True)
        write_file(folder / "secrets" / "replication", REPLICATION_PASSWORD)
        nodes = tuple(Node(name=name, port=PORT, rest_port=port) for name, port in relayed.items())
        server = Server(
            source="explicit", bin_dir=str(self.bin_dir), version="15", run_dir=str(self.bin_dir)
        )
        port, ro_port = _PORTS[GATE]
        save_cluster(
            ClusterDir(
                path=folder,
                scope=SCOPE,
                nodes=nodes,
                entry_port=port,
                entry_ro_port=ro_port,
                server=server,
                hold_timeout=HOLD_S,
                created=time.time(),
            )
        )
        net.run(
            *self.net.hosts[CLIENT].prefix,
            *("sysctl", "-q", "-w", "net.ipv4.conf.all.route_localnet=1"),
        )
        forward = "\n".join(
            f"    ip daddr 127.0.0.1 tcp dport {port} dnat to {self.members[name].host}:{REST_PORT}"
            for name, port in relayed.items()
        )
        self.net.nft(CLIENT, _NAT.replace("FORWARD", forward))
        self.services.add(GATE, self._service(GATE, CLIENT, [*COMMAND, "gate", str(folder)]))

    def close(self) -> None:
        """Kill all processes, check that none is left, and remove the namespaces and disks."""
        thaw_below(self.base)
        self.net.__exit__()
        self.services.reap()
        net.leave()
        remove_base(self.base)

    # --- what is where -------------------------------------------------------------------------

    def node(self, name: str) -> NodeProcesses:
        """Return the pids of a member, as /proc shows them."""
        found = self.all_processes_of(name)
        guards = [pid for pid in found if any("guard.py" in a for a in command_line(pid)[:5])]
        pid_file = self.members[name].data_dir / "postmaster.pid"
        with suppress(OSError, ValueError, IndexError):
            postmaster = int(pid_file.read_text().split()[0])
            agent = self.services.by_name[name].pid
            alive_one = postmaster if postmaster in found and alive(postmaster) else None
            return NodeProcesses(agent, guards[0] if guards else None, alive_one)
        return NodeProcesses(self.services.by_name[name].pid, guards[0] if guards else None, None)

    def all_processes_of(self, name: str) -> set[int]:
        """Return the pids of all processes on the member's host."""
        return {pid for pid in self.net.processes(name) if alive(pid)}

    def cli(self, *arguments: str, timeout: float = 30.0) -> Finished:
        """Run a pgregent command on the clients' host."""
        return run_cli(*arguments, "-c", str(self._file(self.names[0])), timeout=timeout)

    def logs(self) -> Iterable[Path]:
        """Return the log files."""
        return [*sorted(self.base.glob("*.log")), *sorted(self.base.glob("nodes/*/log/*"))]

    def dcs_leaders(self) -> list[str]:
        """Return the DCS servers that claim to be the leader. During a partition, several may."""
        return [name for name in self.dcs_servers if self._dcs.leads(self.net.hosts[name].address)]

    # --- health --------------------------------------------------------------------------------

    async def statuses(self) -> Statuses:
        """Fetch the status of every agent."""
        return await fetch_statuses({n: (m.host, REST_PORT) for n, m in self.members.items()})

    async def lossy_timelines(self) -> set[int]:
        """Return the timelines whose last commits the register says may be lost."""
        best: Any = (await self.statuses()).best
        terms = (term for term in best.register.terms if term.lossy)
        return {timeline for term in terms for timeline in range(term.parent, term.term)}

    async def why_not_redundant(self) -> str:
        """Return why the cluster might not survive the failure of one node, or "" if it would."""
        found = await self.statuses()
        if why := why_not_redundant(found, by_site=bool(self.settings.layout)):
            return why
        best: Any = found.best
        # Such a member looks healthy, but a failover may still follow the fault that has ended.
        if refused := [m.why for m in best.members if "cannot log in" in m.why]:
            return str(refused[0])
        sync_set = best.register.sync_sets[-1]
        k = self.settings.count if self.settings.synchronous else 0
        if (sync_set.k, len(best.members)) != (k, len(self.names)):
            return f"unexpected synchronous standby set: {sync_set}"
        sentence = str(best.if_dies[best.primary])
        # The comma excludes "no standby would take over from ...".
        return "" if "would take over," in sentence else sentence

    async def wait_redundant(self, timeout: float) -> str:
        """Wait until the cluster would survive the failure of any one node, and return the primary.
        Processes that exit in the meantime are restarted."""

        async def primary() -> str:
            self.services.look()
            why = await self.why_not_redundant()
            assert not why, why
            best = (await self.statuses()).best
            assert best
            return str(best.primary)

        what = "the cluster is healthy"
        return await eventually(what, primary, timeout=timeout, every=0.2, ignoring=AssertionError)


_NAT = """\
table ip nat {
  chain output {
    type nat hook output priority -100;
FORWARD
  }
  chain post {
    type nat hook postrouting priority 100;
    ip daddr 192.0.2.0/24 ip saddr 127.0.0.1 masquerade
  }
}
"""
