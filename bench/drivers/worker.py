"""Starts one cluster, and prints a line of JSON for each fault. Ends at the first failure.

bench.drivers.run starts this in new namespaces, with the arguments
TOOL BIN_DIR LOGS WAIT_SECONDS FAULT...
"""

import json
import os
import signal
import sys
import time
from contextlib import suppress
from dataclasses import asdict
from datetime import datetime
from pathlib import Path

import psycopg

from bench.drivers.clients import CREATE, ROWS, conninfo, is_steady, reading, writing
from bench.drivers.cluster import APPLICATIONS, ClusterWithEntryPoints
from bench.drivers.results import GATE, HAPROXY, Case, Window
from bench.harm.cluster import query, wait
from bench.tables import print_progress
from pgregent.member.config.connection_strings import Destination
from tests.rigs.chaos.net import Host, enter

_RECOVERY_S = 120
_HANG_S = 400
_SESSIONS = "SELECT host(client_addr) FROM pg_stat_activity WHERE usename = 'app'"


class Worker:
    """A host stays without power until its case has ended, and each case has new clients."""

    def __init__(self, cluster: ClusterWithEntryPoints, wait_s: int) -> None:
        self._cluster, self._wait_s = cluster, wait_s
        self._off: Host | None = None
        cluster.start()
        query(wait("there is a primary", cluster.primary, _RECOVERY_S), CREATE)

    def measure(self, fault: str, logs: Path) -> Case:
        cluster, primary = self._cluster, self._recover()
        standby, survivor = (host for host in cluster.members if host is not primary)
        first, second = (primary, standby) if fault == "both" else (standby, primary)
        cluster.etcd.move_leader(survivor)
        ways = {GATE: cluster.gate()} if cluster.is_pgregent else {}
        ways[HAPROXY] = cluster.haproxy(first, second, survivor)

        # If a standby's host is lost, its readers have to fail.
        for_readers = cluster.for_readers(survivor) if fault != "first-host" else {}
        with writing(ways, logs) as commits, reading(for_readers, logs) as readers:

            def all_write(since: float) -> bool:
                return all(is_steady(each, since) for each in commits().values())

            wait("all clients write", lambda: all_write(0), _RECOVERY_S)
            wait(
                "all clients read", lambda: all(r.commits() for r in readers.values()), _RECOVERY_S
            )
            before = {name: len(reader.errors()) for name, reader in readers.items()}
            sources = query(primary, _SESSIONS)
            assert first.address in sources, "no client uses the first host"
            print_progress(f"{datetime.now()} {fault}: primary {primary.name}, first {first.name}")
            since = time.monotonic()
            self._inject(fault, primary, standby)
            injected = time.monotonic()
            while time.monotonic() < injected + self._wait_s and not all_write(injected):
                time.sleep(1)
            until, found = time.monotonic(), commits()
            errors = {
                f"{driver} by {way}": len(reader.errors()) - before[way, driver]
                for (way, driver), reader in readers.items()
            }
            assert all(reader.commits()[-1].at > injected for reader in readers.values())

        rows = query(wait("there is a primary", cluster.primary, _RECOVERY_S), ROWS)
        window = Window(since, until, set(rows))
        effects = [window.effect(way, client, each) for (way, client), each in found.items()]
        load = round(os.getloadavg()[0], 1)
        strays = sources.count(second.address)
        return Case(cluster.entrant.competitor, fault, load, effects, strays, errors)

    def _inject(self, fault: str, primary: Host, standby: Host) -> None:
        cluster = self._cluster
        if fault == "crash":
            cluster.kill_postgresql(primary)
        elif fault == "switchover":
            with suppress(TimeoutError):
                cluster.switch_over(primary, standby)
            wait("the standby is the primary", lambda: cluster.primary() is standby, _RECOVERY_S)
        else:
            self._off = standby if fault == "first-host" else primary
            cluster.power_off([self._off])

    def _recover(self) -> Host:
        """Return the primary once the cluster is healthy, and every HAProxy leads only to it."""
        cluster = self._cluster
        if self._off:
            cluster.switch.mend()
            cluster.boot(self._off)
            self._off = None
        primary = wait("the cluster is healthy", cluster.healthy_primary, _RECOVERY_S)
        # A new HAProxy takes turns among the servers that it has not checked yet.
        proxies = [cluster.haproxy(host) for host in cluster.members] * len(cluster.members)
        wait("each HAProxy has the primary", lambda: all(map(_is_primary, proxies)), _RECOVERY_S)
        return primary


def _is_primary(to: Destination) -> bool:
    with psycopg.connect(conninfo(to), connect_timeout=5) as conn:
        return conn.execute("SELECT pg_is_in_recovery()").fetchone() == (False,)


def main() -> None:
    tool, bin_dir, logs, wait_s, *faults = sys.argv[1:]
    cluster = ClusterWithEntryPoints(tool, Path(bin_dir), Path(logs))
    enter(APPLICATIONS)
    os.setsid()  # The test client must not share its CPU time with the switch.
    try:
        signal.alarm(_HANG_S)
        worker = Worker(cluster, int(wait_s))
        for number, fault in enumerate(faults, 1):
            signal.alarm(_HANG_S + int(wait_s))
            case = worker.measure(fault, Path(logs, f"{number}-{fault}"))
            print(json.dumps(asdict(case)), flush=True)
    finally:
        cluster.save_server_logs()


if __name__ == "__main__":
    main()
