"""Operates two clusters with one archive as an operator does: by commands, REST, files and SQL."""

import json
import re
import time
import urllib.request
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Any

import psycopg

from tests.rigs.cluster.checkers.clones import REINIT
from tests.rigs.cluster.clone_journal import CloneJournal
from tests.rigs.cluster.command import Finished
from tests.rigs.cluster.configured import HOST, PASSWORD, ConfiguredCluster
from tests.rigs.server_process import ServerProcess
from tests.rigs.waiting import until
from tests.scenario.backups import Backups
from tests.scenario.hosts import Machine

WITHIN_S = 120.0
CLUSTER_SLOT = "other_cluster"
TAGS = {"a3": {"replicatefrom": "a2"}, "a4": {"nostream": True}}
SITES = {"a1": "east", "a2": "west", "a3": "west", "a4": "east"}
"""The sites of the first cluster's members. The second cluster has no sites."""
_PARAMETERS = {
    "archive_mode": "on",
    "wal_level": "logical",
    "max_replication_slots": 20,
    "max_wal_senders": 20,
    "shared_buffers": "16MB",
    "min_wal_size": "32MB",
    "max_wal_size": "64MB",
    "wal_keep_size": "32MB",
    "wal_receiver_status_interval": "1s",
}
REPAIR = "repair in place"
_STOP_A_PRIMARY = ("switchover", "restart")
_GAUGE = re.compile(r"^pgregent_(\w+)(?:\{.*\})? (\S+)$", re.MULTILINE)
_ALERTS = (Path(__file__).parents[2] / "deploy" / "monitoring" / "alerts.yml").read_text()
_ALERTING = {
    kind
    for kinds in re.findall(r'pgregent_\(?([a-z_|]+)(?:\)"\})? == 1', _ALERTS)
    for kind in kinds.split("|")
} - {"checks_stale"}  # This is no problem that `why` would show.
"""The kinds whose gauge raises an alert."""
_BEGAN = time.monotonic()


def say(text: str) -> None:
    """Print a progress line, with the time of day for a search in the logs."""
    print(f"{time.strftime('%H:%M:%S')} {time.monotonic() - _BEGAN:5.0f} s  {text}", flush=True)


def wait_through_errors[T](
    what: str, condition: Callable[[], T | None], timeout: float = WITHIN_S
) -> T:
    """Wait until the condition is true. A psycopg error counts as false, as servers may be down."""
    return until(what, condition, timeout=timeout, every=0.3, ignoring=psycopg.Error)


class Cluster(ConfiguredCluster):
    """A cluster whose members each have a simulated host, and archive WAL with the backup tool."""

    def __init__(
        self,
        names: Sequence[str],
        machine: Machine,
        backups: Backups,
        store: Mapping[str, Any],
        journal: CloneJournal,
    ) -> None:
        # The waits are Patroni's, for the times when it runs the cluster.
        dcs = {"ttl": 20, "loop_wait": 1, "retry_timeout": 9}
        postgresql = {"parameters": _PARAMETERS, "use_pg_rewind": True}
        super().__init__(machine.bin_dir, names, {**dcs, "postgresql": postgresql}, TAGS)
        self.store = store
        self.journal = journal
        journal.data_dirs |= {name: member.data_dir for name, member in self.members.items()}
        self.sites: Mapping[str, str] = {}
        """Each member's site."""
        self.machine, self._backups = machine, backups
        self.scope = f"cluster-{names[0][0]}"
        self.pgregent: Mapping[str, Any] = {}
        """The section `pgregent` of the members' files."""
        self._in_why: dict[str, set[str]] = {}
        """The last result of `warnings`: `why` is run only for what is new."""

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        document = super()._document(name, place)
        document["scope"] = self.scope
        if self.pgregent:
            document["pgregent"] = {**self.pgregent}
        if self.sites:
            document["site"] = self.sites[name]
        document["restapi"]["connect_address"] = document["restapi"]["listen"]
        size = {"wal-segsize": str(self.machine.segment_size >> 20)}
        document["bootstrap"]["initdb"] = [{"encoding": "UTF8"}, "data-checksums", size]
        document["postgresql"] |= {
            "pgpass": str(place / "pgpass"),
            "pg_hba": [
                "local all all trust",
                f"host all all {HOST}/32 scram-sha-256",
                f"host replication all {HOST}/32 scram-sha-256",
            ],
            "recovery_conf": {"restore_command": self._backups.restore_command},
            "parameters": {
                "archive_command": self._backups.archive_command,
                "unix_socket_directories": str(place),
                "dynamic_shared_memory_type": "mmap",
            },
        }
        return document

    def _launch(
        self, name: str, log_name: str, command: Sequence[str], variables: Mapping[str, str]
    ) -> None:
        host = self.base / name
        variables = {**variables, **self._backups.variables(host / "data")}
        variables |= self._backups.server_variables(host, self.ports[name])
        super()._launch(name, log_name, command, variables)

    def _mounts(self, name: str) -> Sequence[str]:
        return self.machine.on(self.base / name)

    def stop(self, *names: str) -> None:
        with self.journal.fault(names):
            super().stop(*names)

    def kill(self, name: str) -> None:
        with self.journal.fault([name]):
            super().kill(name)

    @property
    def address(self) -> dict[str, str]:
        """The hosts and ports of all members, as libpq takes them."""
        ports = [str(port) for port in self.ports.values()]
        return {"host": ",".join([HOST] * len(ports)), "port": ",".join(ports)}

    def use_backups(self, backups: Backups) -> None:
        """Change the archive's commands in the files, and reload them."""
        self._backups = backups
        self._reload()

    def use_schedule(self, schedule: Mapping[str, str]) -> None:
        """Change the schedule of backups in the files, and reload them."""
        self.pgregent = {**self.pgregent, "backup": {**schedule}}
        self._reload()

    def _reload(self) -> None:
        for name in self.names:
            self.write_file(name)
        self.insist("reload")

    def command(self, *words: str) -> Finished:
        """Run a command that may be refused."""
        with self.journal.fault(self.names) if words[0] in _STOP_A_PRIMARY else nullcontext():
            done = self.cli(*words, "--force", timeout=2 * WITHIN_S)
        if done.code:
            say(f"    {words[0]}: exit code {done.code}: {done.message.strip()[-300:]}")
        return done

    def reinit(self, name: str, *options: str, insist: bool = False) -> None:
        """Run `pgregent reinit`, which justifies one clone. With `insist`, repeat a failure."""
        self.journal.allow(REPAIR if "--in-place" in options else REINIT, name)
        (self.insist if insist else self.command)("reinit", self.scope, name, *options)

    def insist(self, *words: str) -> str:
        """Repeat a command until it succeeds; returns its output."""

        def attempt() -> Finished | None:
            done = self.command(*words)
            return None if done.code else done

        return wait_through_errors(" ".join(words), attempt).out

    def configure(self, changes: Mapping[str, object]) -> None:
        """Change the dynamic configuration."""

        def patched(name: str) -> bool:
            try:
                return self.patch(name, "/config", changes) == 200
            except OSError:
                return False

        wait_through_errors(f"PATCH /config {changes}", lambda: any(map(patched, self.names)))

    def why(self) -> dict[str, Any]:
        """Return the JSON of `pgregent why`, or {} if the command fails."""
        done = self.cli("why", "--format", "json")
        return {} if done.code else json.loads(done.out)

    def warnings(self) -> dict[str, set[str]]:
        """Return each member's kinds of problem that `why`, a gauge and an alert all report."""
        found = {name: kinds for name in self.names if (kinds := self._alerting(name))}
        known = {name: kinds & self._in_why.get(name, set()) for name, kinds in found.items()}
        if known != found and (why := self.why()):
            members = why["members"].items()
            shown = {name: {one["kind"] for one in member["problems"]} for name, member in members}
            known = {name: kinds & shown.get(name, set()) for name, kinds in found.items()}
        self._in_why = known
        return known

    def _alerting(self, name: str) -> set[str]:
        url = f"http://{HOST}:{self.rest[name]}/metrics"
        with suppress(OSError), urllib.request.urlopen(url, timeout=5) as answer:
            raised = (kind for kind, n in _GAUGE.findall(answer.read().decode()) if float(n) == 1)
            return _ALERTING.intersection(raised)
        return set()


class System:
    """Both clusters, and what the operator knows of them."""

    def __init__(
        self,
        first: Cluster,
        second: Cluster,
        by_archive: bool,
        backups: Backups,
        dcs: ServerProcess,
    ) -> None:
        self.active, self.passive = first, second
        """The cluster that has the primary, and the standby cluster."""
        self.first, self.dcs, self.journal = first, dcs, first.journal
        self.by_archive, self.backups, self.machine = by_archive, backups, first.machine
        self.backups_replaced = 0
        """How often a new backup has replaced the oldest one."""
        self.synchronous = False
        self.down: set[str] = set()
        """The members that the operator has taken down."""
        self.kept: set[str] = set()
        """The member that stays stopped on the old version until the upgrade is finished."""
        self.cleared: set[str] = set()
        """The kinds of the cleared reports. A later check may still find their damage."""
        self.warned: dict[str, set[str]] = {}
        """What each member reported before the current operation's faults."""
        self.loss_accepted = False
        self.rolled_back = False
        self.diverged = False
        self.was_asynchronous = False
        """Each of these four flags says that this was the case at some time since the last
        check."""

    @property
    def clusters(self) -> tuple[Cluster, Cluster]:
        return self.active, self.passive

    @property
    def conninfo(self) -> str:
        """A connection string that finds the primary in either cluster."""
        hosts, ports = (",".join(s.address[key] for s in self.clusters) for key in ("host", "port"))
        login = f"user=postgres password='{PASSWORD}' dbname=postgres connect_timeout=3"
        return f"host={hosts} port={ports} {login} target_session_attrs=primary"

    @property
    def absent(self) -> set[str]:
        return self.down | self.kept

    def cluster_of(self, name: str) -> Cluster:
        return self.active if name in self.active.names else self.passive

    def running(self, *clusters: Cluster) -> list[str]:
        """Return the members of these clusters, or of both, that should be running."""
        return sorted(
            {n for cluster in clusters or self.clusters for n in cluster.names} - self.absent
        )

    def primary(self) -> str:
        return self.active.wait_passing("/primary", timeout=WITHIN_S)

    def leader(self, cluster: Cluster) -> str:
        if cluster is self.active:
            return self.primary()
        return cluster.wait_passing("/standby-leader", timeout=WITHIN_S)

    def status(self) -> dict[str, Any]:
        """Return the primary's /pgregent/status, or {} if it does not answer."""
        return self.active.get(self.primary(), "/pgregent/status")[1]

    def sql(self, name: str, query: str) -> list[tuple[Any, ...]]:
        return self.cluster_of(name).sql(name, query)

    def execute(self, query: str) -> list[tuple[Any, ...]]:
        """Run a statement on the primary, and retry it until it succeeds."""
        return wait_through_errors(query, lambda: [self.sql(self.primary(), query)])[0]

    def replace_lost_slot(self, name: str) -> bool:
        """Create a logical slot if the primary lacks it, as its operator has to. True if it did."""
        query = (
            f"SELECT pg_create_logical_replication_slot('{name}', 'pgoutput') WHERE NOT EXISTS"
            f" (SELECT FROM pg_replication_slots WHERE slot_name = '{name}')"
        )
        return bool(self.execute(query))

    def failover_timeout(self) -> float | None:
        """Return the active cluster's setting `failover_timeout`."""
        config = wait_through_errors(
            "the configuration", lambda: self.active.get(self.primary(), "/config")[1]
        )
        return config.get("failover_timeout")

    def is_cross_site(self) -> bool:
        """Return whether the first cluster is configured to have every commit in both of its
        sites."""
        leader = self.leader(self.first)
        config = wait_through_errors(
            "the configuration", lambda: self.first.get(leader, "/config")[1]
        )
        return config.get("synchronous_cross_site", "any") != "any"

    def confirms_remotely(self, primary: str) -> bool:
        """Return whether commits wait for standbys, and only for those in the other site."""
        ((setting,),) = self.sql(primary, "SHOW synchronous_standby_names")
        sites = {self.first.sites[name] for name in self.first.names if f'"{name}@' in setting}
        return bool(sites) and self.first.sites[primary] not in sites

    def note_warnings(self) -> None:
        """Record the current warnings. Call this before a fault: only earlier warnings excuse
        damage."""
        for cluster in self.clusters:
            for name, kinds in cluster.warnings().items():
                self.warned.setdefault(name, set()).update(kinds)

    def has_warned_of(self, kind: str) -> bool:
        return kind in self.cleared.union(*self.warned.values())

    def use_backups(self, backups: Backups) -> None:
        """Change to another archive. A cluster that reads the archive streams meanwhile."""
        self.backups = backups
        self.follow(streaming=True)
        for cluster in self.clusters:
            cluster.use_backups(backups)

    def set_mode(self, synchronous: bool) -> None:
        for cluster in self.clusters:
            cluster.configure({"synchronous_mode": "quorum" if synchronous else False})
        self.synchronous = synchronous
        self.was_asynchronous = True

    def follow(self, streaming: bool) -> None:
        """Have the standby cluster stream, or only read the archive. Only one that always streams
        has a slot."""
        source = self.active.address if streaming else {"host": None, "port": None}
        if self.by_archive:
            how = {"restore_command": self.backups.restore_command}
        else:
            how = {"primary_slot_name": CLUSTER_SLOT}
            self.active.configure({"slots": {CLUSTER_SLOT: {"type": "physical"}}})
        self.passive.configure({"standby_cluster": source | how})

    def wait_replayed(self, *names: str) -> None:
        """Wait until these members have replayed a new row."""
        ((token,),) = self.execute("INSERT INTO spaced VALUES (gen_random_uuid()) RETURNING token")
        self.execute("SELECT pg_switch_wal()")
        query = f"SELECT 1 FROM spaced WHERE token = '{token}'"
        for name in names:
            wait_through_errors(
                f"{name} replays a new row", lambda name=name: self.sql(name, query)
            )

    def adopt(self, names: Sequence[str]) -> None:
        """Take these members of the active cluster over from Patroni; the first is the primary.
        A cluster that had no `failover_timeout` then returns to the default."""
        cluster, timeout = self.active, self.failover_timeout()

        def wait_for_standbys() -> None:
            for name in names[1:]:
                wait_through_errors(
                    f"Patroni runs {name}", lambda n=name: cluster.get(n, "/replica")[0] == 200
                )
            self.wait_replayed(*names)

        wait_for_standbys()
        cluster.patch(names[0], "/config", {"pause": True})
        for name in names:
            cluster.wait_json(name, "/patroni", "pause", True)
        wait_for_standbys()  # Patroni may have begun a restart, to copy a logical slot.
        for name in names:
            cluster.stop(name)
        for name in names:
            done = cluster.on_host(name, "adopt")
            assert done.code == 0, f"adopt on {name}: {done.message}"
            cluster.start(name)
            wait_through_errors(
                f"{name} runs", lambda name=name: cluster.get(name, "/health")[0] == 200
            )
        if timeout is None:
            cluster.configure({"failover_timeout": None})
        assert self.failover_timeout() == timeout, "the adoption has changed the timeout"
