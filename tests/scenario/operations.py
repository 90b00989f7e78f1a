"""Implements the scenario's operations: failures, and the actions of operators.

Each operation returns when it is over. The checks then wait for the recovery.
"""

import itertools
import random
import re
import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress

from pgregent.common.adapters import faults
from pgregent.operations.drill.writers import Writers
from tests.rigs import timeouts
from tests.rigs.cluster import sickness
from tests.rigs.cluster.faults import HeldSession
from tests.rigs.cluster.processes import belonging_to, send, working_in
from tests.rigs.waiting import until
from tests.scenario import cluster_stop, copies, findings, repair
from tests.scenario.backups import PgBackRest
from tests.scenario.consumers import TABLE, Consumers
from tests.scenario.contents import stored_keys
from tests.scenario.equalized import differ_and_equalize
from tests.scenario.gated import LocalGate
from tests.scenario.lost_marker import lose_marker_and_trust
from tests.scenario.missing_disk import reboot_without_disk
from tests.scenario.publisher import Publisher
from tests.scenario.rehearsal import rehearse
from tests.scenario.reports import take_report
from tests.scenario.site_switch import switch_sites
from tests.scenario.system import CLUSTER_SLOT, TAGS, Cluster, System, say, wait_through_errors
from tests.scenario.upgrades import Upgrades

_ARCHIVE_TIMEOUT_S = 10.0
_FAILOVER_S = 25.0
"""How long a fault lasts if no other member takes over."""
_ABSENCE = 3
"""For how many further operations a member stays down, or a consumer paused."""
_OUTAGE_S = 10.0
"""How long a site stays down if no writes are expected without it."""
_TIMEOUTS_S = (None, 4, 8, 15)
_STALL_MARGIN_S = 2.5
"""How much shorter than `failover_timeout` a stall is that must be tolerated."""
_FAILBACK_AFTER_S, _FAILBACK_EVERY_S = 2, 3600
_WORKER_WAITS = """
SELECT bool_or(wait_event = 'SyncRep') FROM pg_stat_subscription JOIN pg_stat_activity USING (pid)
"""


class Operations:
    def __init__(
        self,
        system: System,
        consumers: Consumers,
        upgrades: Upgrades,
        writers: Writers,
        *,
        gate: LocalGate,
        publisher: Publisher,
        seed: int,
    ) -> None:
        self._gate = gate
        self._publisher = publisher
        self._upgrades, self._consumers, self._writers = upgrades, consumers, writers
        self._system, self._decoder = system, consumers.decoder
        self._random = random.Random(seed)
        self._count = self._member_returns = self._consumer_returns = 0
        self._repair_victims = itertools.cycle(("", *repair.VICTIMS))

    def apply(self, name: str) -> None:
        self._count += 1
        if self._count > self._member_returns:
            self._start_absent()
        if self._count > self._consumer_returns:
            self._resume()
        self._system.note_warnings()
        if name in WITH_PGBACKREST and not isinstance(self._system.backups, PgBackRest):
            say("    the command cannot read an archive of cp")
            return
        OPERATIONS[name][0](self)

    def _start_absent(self) -> None:
        system = self._system
        names = sorted(system.down)
        for name in names:
            say(f"    {name} returns")
            system.cluster_of(name).start(name)
        system.down.clear()
        if names:
            system.wait_replayed(*names)

    def _resume(self) -> None:
        if self._decoder.paused:
            say("    pg_recvlogical resumes")
            self._decoder.start()

    def _cluster(self) -> Cluster:
        return self._system.active if self._random.random() < 0.8 else self._system.passive

    def _standbys(self, cluster: Cluster) -> list[str]:
        leader = self._system.leader(cluster)
        return [name for name in self._system.running(cluster) if name != leader]

    def _candidates(self, cluster: Cluster) -> list[str]:
        return [name for name in self._standbys(cluster) if "nostream" not in TAGS.get(name, {})]

    def _victim(self) -> tuple[Cluster, str]:
        """Choose a cluster and one of its running members at random, usually the leader."""
        cluster, leads = self._cluster(), self._random.random() < 0.7
        anyone = self._random.choice(cluster.names)
        use_leader = leads or anyone in self._system.absent
        return cluster, self._system.leader(cluster) if use_leader else anyone

    def _wait_for_successor(self, cluster: Cluster, name: str) -> None:
        others = [other for other in self._system.running(cluster) if other != name]

        def led() -> bool:
            return any(cluster.get(other, "/leader")[0] == 200 for other in others)

        with suppress(AssertionError):
            lease = timeouts.cluster_timing().get("lease", 0.0)
            wait_through_errors("another leader", led, _FAILOVER_S + lease)

    def _kill(self, cluster: Cluster, *names: str) -> None:
        faults.kill_at_once(sorted(pid for n in names for pid in belonging_to(cluster.base / n)))
        for name in names:
            cluster.kill(name)

    def switchover(self) -> None:
        cluster = self._cluster()
        if candidates := self._candidates(cluster):
            candidate = self._random.choice(candidates)
            say(f"    to {candidate}")
            cluster.command("switchover", "--candidate", candidate)

    def unlogged(self) -> None:
        """Rows in an unlogged table refuse a switchover without the flag. Its new sequence must
        work afterwards."""
        self._start_absent()
        system = self._system
        primary = system.primary()
        system.execute("CREATE UNLOGGED TABLE carts (id serial); INSERT INTO carts DEFAULT VALUES")
        assert system.active.command("switchover").code and system.primary() == primary
        system.active.insist("switchover", "--empty-unlogged-tables")
        system.execute("INSERT INTO carts DEFAULT VALUES")
        system.execute("DROP TABLE IF EXISTS carts")

    def warmup(self) -> None:
        self._start_absent()
        cluster = self._system.active
        candidate = self._random.choice(self._candidates(cluster))
        cluster.configure({"warmup": {"interval": 2}})
        wait_through_errors(
            "a warm cache", lambda: cluster.status(candidate)["warmup"]["warm_bytes"]
        )
        self._switch_to(candidate)
        cluster.configure({"warmup": None})

    def stop(self) -> None:
        """Stop the primary's agent, as a reboot does, and start it again."""
        cluster, name = self._system.active, self._system.primary()
        say(f"    {name}")
        cluster.stop(name)
        cluster.start(name)

    def stop_cluster(self) -> None:
        self._start_absent()
        cluster_stop.stop_and_restore(self._system, self._writers, self._random)

    def lose_successor(self) -> None:
        """Stop the primary's agent, and then the new primary's as soon as that is elected. The
        third member has to take over before they return."""
        self._start_absent()
        cluster = self._system.active
        if len(self._candidates(cluster)) < 2:
            say("    this cluster has no third member")
            return
        primary = TAGS["a3"]["replicatefrom"]  # Under this primary, no standby cascades.
        self._switch_to(primary)
        standbys = self._candidates(cluster)
        self._wait_until_redundant(standbys)

        def chosen() -> str | None:
            name = cluster.status(standbys[0]).get("primary")
            return name if name in standbys else None

        self._signal_agent(primary, signal.SIGTERM)
        successor = until(f"{primary} hands over", chosen, every=0.01)
        has_opened = cluster.get(successor, "/primary")[0] == 200
        cluster.stop(successor)
        say(f"    {primary}, then {successor} {'after' if has_opened else 'before'} it has opened")
        self._wait_for_commit(f"{primary} and {successor}")
        cluster.restart_agent(primary)
        cluster.start(successor)

    def agent_without_dcs(self) -> None:
        """Restart the primary's agent while the DCS hangs. Its server must keep running as
        primary."""
        self._start_absent()
        system, started = self._system, "SELECT pg_postmaster_start_time()"
        cluster, name, before = system.active, system.primary(), system.execute(started)
        with system.dcs.frozen():
            wait_through_errors(
                f"{name} misses the DCS",
                lambda: cluster.status(name).get("dcs", {}).get("ok") is False,
            )
            self._signal_agent(name, signal.SIGUSR1)
            cluster.restart_agent(name)
            cluster.wait_passing("/primary", name)  # Only the standbys can give it a lease.
            self._wait_for_commit("the DCS")
        assert system.execute(started) == before, f"{name} was replaced or restarted"

    def _signal_agent(self, name: str, number: signal.Signals) -> None:
        agent = self._system.cluster_of(name).node(name).agent
        assert agent is not None, f"the agent of {name} has ended"
        send([agent], number)

    def _wait_for_commit(self, without: str) -> None:
        began = time.monotonic()
        wait_through_errors(
            f"a commit without {without}", lambda: self._writers.acknowledged_since(began)
        )
        say(f"    {self._system.primary()} commits after {time.monotonic() - began:.1f} s")

    def kill(self) -> None:
        cluster, name = self._victim()
        if self._random.random() < 0.3:
            say(f"    PostgreSQL on {name}")
            faults.kill_at_once(sorted(working_in(cluster.base / name / "data")))
            return
        say(f"    the host of {name}")
        self._kill(cluster, name)
        self._wait_for_successor(cluster, name)
        cluster.start(name)

    def crash(self) -> None:
        """Kill only the postmaster, while the subscription's worker waits for the standbys."""
        self._start_absent()
        system, cluster = self._system, self._system.active
        self._wait_until_redundant(self._candidates(cluster))
        name = system.primary()
        say(f"    the postmaster of {name}")
        senders = [pid for (pid,) in cluster.sql(name, "SELECT pid FROM pg_stat_replication")]
        with faults.frozen(senders):
            if system.synchronous:
                cluster.wait_sql(name, _WORKER_WAITS, [(True,)])
            faults.kill_at_once([cluster.postmaster(name)])
            self._wait_for_successor(cluster, name)

    def missing_disk(self) -> None:
        self._start_absent()
        cluster, name = self._victim()
        say(f"    the host of {name}")
        self._kill(cluster, name)
        reboot_without_disk(self._system, name)

    def freeze(self) -> None:
        cluster, name = self._victim()
        say(f"    {name}")
        with faults.frozen(sorted(belonging_to(cluster.base / name))):
            self._wait_for_successor(cluster, name)

    def stall(self) -> None:
        """Suspend the primary's host. Afterwards, its server must still be running as the primary.

        The stall is longer than the lease in synchronous mode, and than `retry_timeout` in
        asynchronous mode. In synchronous mode the standbys are suspended too, because they would
        take over. With a `failover_timeout`, the stall is somewhat shorter than that instead.
        """
        if timeout := self._system.failover_timeout():
            self._stall_within(timeout)
            return
        system, started = self._system, "SELECT pg_postmaster_start_time()"
        cluster, name = system.active, system.primary()
        before, hosts = system.sql(name, started), cluster.names if system.synchronous else [name]
        say(f"    {', '.join(hosts)}")
        with faults.frozen(sorted(set().union(*(belonging_to(cluster.base / h) for h in hosts)))):
            time.sleep(6.0 if system.synchronous else 12.0)
        assert system.execute(started) == before, f"{name} was replaced or restarted"

    def timeout(self) -> None:
        """Change or remove `failover_timeout` in both clusters, and test the new tolerance."""
        system, before = self._system, self._system.failover_timeout()
        timeout = self._random.choice([one for one in _TIMEOUTS_S if one != before])
        say(f"    from {before} to {timeout}")
        for cluster in system.clusters:
            cluster.insist("edit-config", "--set", f"failover_timeout={timeout or 'null'}")
        if timeout:
            self._stall_within(timeout)

    def _stall_within(self, timeout: float) -> None:
        """Suspend only the primary's host. A session through the gate has to survive that."""
        system, cluster, name = self._system, self._system.active, self._system.primary()

        def is_tolerated() -> bool:
            statuses = map(cluster.status, system.running(cluster))
            return all(one.get("tolerance_seconds", 0) > timeout - 0.1 for one in statuses)

        wait_through_errors(f"all members tolerate {timeout} s", is_tolerated)
        say(f"    {name} stalls for {timeout - _STALL_MARGIN_S} s")
        with HeldSession(self._gate.client(0).conninfo) as session:
            with faults.frozen(sorted(belonging_to(cluster.base / name))):
                time.sleep(timeout - _STALL_MARGIN_S)
            assert system.primary() == name, f"{name} was replaced"
            assert session.intact(), f"a session on {name} has ended"

    def lock(self) -> None:
        """Block all logins for a while with a lock. This must cause no failover and no restart."""
        system, started = self._system, "SELECT pg_postmaster_start_time()"
        name, before = system.primary(), system.execute(started)
        with sickness.catalog_locked(system.active.superuser(name)):
            time.sleep(10.0)
        assert system.execute(started) == before, f"{name} was replaced or restarted"

    def no_fork(self) -> None:
        """Keep the primary's postmaster from forking, so that it cannot start new sessions."""
        cluster, name = self._system.active, self._system.primary()
        say(f"    {name}")
        pid_file = cluster.base / name / "data" / "postmaster.pid"
        with sickness.unable_to_fork(int(pid_file.read_text().split()[0])):
            self._wait_for_successor(cluster, name)

    def damage(self) -> None:
        """Damage a standby's WAL, and kill the primary's host right afterwards."""
        self._start_absent()
        cluster, primary = self._system.active, self._system.primary()
        name = self._random.choice(self._candidates(cluster))
        say(f"    on {name}; {primary} dies")
        servers = cluster.superuser(primary), cluster.superuser(name)
        sickness.damage_received_wal(*servers, cluster.base / name / "data")
        self._kill(cluster, primary)
        self._wait_for_successor(cluster, primary)
        cluster.start(primary)

    def restart(self) -> None:
        cluster, name = self._victim()
        say(f"    {name}")
        cluster.command("restart", cluster.scope, name)

    def locked_out_restart(self) -> None:
        """Restart all members while the replication role cannot log in. None may be stopped."""
        self._start_absent()
        system, cluster = self._system, self._system.active
        before = {name: cluster.postmaster(name) for name in system.running(cluster)}
        system.execute("ALTER ROLE standby VALID UNTIL 'yesterday'")
        done = cluster.command("restart", cluster.scope, *before)
        system.execute("ALTER ROLE standby VALID UNTIL 'infinity'")
        assert done.code == 2, done.message
        assert {name: cluster.postmaster(name) for name in before} == before

    def report(self) -> None:
        """Take a report with the file of any member, even one that is down."""
        cluster = self._cluster()
        name = self._random.choice(cluster.names)
        say(f"    {name}")
        take_report(cluster, name, self._system.running(cluster))

    def reinit(self) -> None:
        cluster = self._cluster()
        if standbys := self._standbys(cluster):
            name = self._random.choice(standbys)
            say(f"    {name}")
            cluster.reinit(name, "--wait")

    def repair_in_place(self) -> None:
        """Each call kills the next of these during the repair: nothing, the agent, the host."""
        self._start_absent()
        # A repair needs a server to compare the member's WAL with.
        cluster = self._system.active if self._system.by_archive else self._cluster()
        if standbys := self._standbys(cluster):
            name = self._random.choice(standbys)
            repair.repair_in_place(self._system, cluster, name, next(self._repair_victims))

    def lost_marker(self) -> None:
        self._start_absent()
        cluster = self._cluster()
        if standbys := self._standbys(cluster):
            lose_marker_and_trust(self._system, cluster, self._random.choice(standbys))

    def rewind(self) -> None:
        """Kill the primary's host while it has WAL that no standby has, and let it rejoin."""
        self._start_absent()
        self._diverge(self._random.choice(self._candidates(self._system.active)))

    def rewind_twice(self) -> None:
        """A new clone is rewound from the primary, and later the primary from that clone.

        Before --finish, the primary's files are hard links of the old version's, and the clone's
        are not. If pg_rewind copied old files to the clone and back, it would undo commits."""
        self._start_absent()
        system, cluster = self._system, self._system.active
        linked, clone = system.primary(), self._random.choice(self._candidates(cluster))
        say(f"    {clone} is cloned")
        cluster.reinit(clone, "--wait", insist=True)
        self._switch_to(clone)
        self._diverge(linked)
        self._insert_rows()
        system.execute("VACUUM copies")  # Later WAL has no images of these pages.
        system.execute("CHECKPOINT")
        self._diverge(clone)

    def _switch_to(self, name: str) -> None:
        system = self._system

        def leads() -> bool:
            if (primary := system.primary()) != name:
                # A cascading standby is not synchronous until its upstream is the primary.
                upstream = TAGS.get(name, {}).get("replicatefrom", primary)
                cascades = upstream != primary and upstream in system.running(system.active)
                system.active.command("switchover", "--candidate", upstream if cascades else name)
            return system.primary() == name

        wait_through_errors(f"a switchover to {name}", leads)

    def _wait_until_redundant(self, standbys: list[str]) -> None:
        system, cluster = self._system, self._system.active
        system.wait_replayed(*standbys)

        def is_redundant() -> bool:
            warnings = cluster.warnings()
            candidates = cluster.get(system.primary(), "/pgregent/status")[1].get("candidates")
            return bool(candidates) and all(
                "slot_missing" not in warnings.get(n, ()) for n in standbys
            )

        wait_through_errors("the standbys could take over, with all slots", is_redundant)
        system.note_warnings()

    def _diverge(self, source: str) -> None:
        """Kill the primary while it has unsent WAL, and let it rejoin once `source` is the
        primary."""
        system, cluster = self._system, self._system.active
        self._wait_until_redundant(self._candidates(cluster))
        name = system.primary()
        say(f"    {name} dies with WAL of its own, and rejoins {source}")
        senders = [pid for (pid,) in cluster.sql(name, "SELECT pid FROM pg_stat_replication")]
        unsent = "SET synchronous_commit = local; INSERT INTO spaced VALUES ('unsent')"
        psql = [system.machine.bin_dir / "psql", "-c", unsent, cluster.superuser(name)]
        with faults.frozen(senders):
            system.machine.run(cluster.base / name, psql)
            self._kill(cluster, name)
        system.diverged = True
        self._switch_to(source)
        cluster.start(name)
        system.wait_replayed(name)
        assert not cluster.sql(name, "SELECT 1 FROM spaced WHERE token = 'unsent'")

    def _insert_rows(self) -> None:
        first = -self._count * 10_000
        self._system.execute(
            f"INSERT INTO {TABLE} SELECT {first} - i, 'bulk' FROM generate_series(1, 1000) i"
        )

    def mode(self) -> None:
        """Change the replication mode, and change it back after a switchover."""
        system = self._system
        system.set_mode(not system.synchronous)
        self.switchover()
        system.set_mode(not system.synchronous)

    def parameters(self) -> None:
        """Raise or lower a parameter that standbys need at least as high as the primary."""
        system = self._system
        wanted = self._random.choice([60, 80, 100, 120])
        now = int(system.execute("SHOW max_connections")[0][0])
        say(f"    max_connections from {now} to {wanted}")
        self._start_absent()
        for cluster in reversed(system.clusters) if wanted > now else system.clusters:
            cluster.configure({"postgresql": {"parameters": {"max_connections": wanted}}})
            with ThreadPoolExecutor(1) as pool:
                restart = pool.submit(cluster.command, "restart")
                # A standby that reads the archive lowers it once the primary's restart is there.
                while not wait([restart], _ARCHIVE_TIMEOUT_S).done:
                    system.execute("SELECT pg_switch_wal()")
                restart.result()
            system.wait_replayed(*system.running())

    def equalize(self) -> None:
        self._start_absent()
        if self._system.kept:
            say("    a member that is kept on the old version cannot be compared")
            return
        standby = self._random.choice(self._candidates(self._system.active))
        differ_and_equalize(self._system, standby, hours=self._random.randrange(12, 24))

    def load(self) -> None:
        """Run a bulk load, followed at once by a switchover or a kill."""
        self._system.execute(
            "TRUNCATE bulk;INSERT INTO bulk SELECT repeat('x', 1000) FROM generate_series(1, 20000)"
        )
        self._insert_rows()
        self._system.note_warnings()
        self._random.choice([self.switchover, self.kill])()

    def down(self) -> None:
        """Take a standby down for the next operations."""
        self._start_absent()
        cluster = self._cluster()
        name = self._random.choice(self._standbys(cluster))
        say(f"    {name}")
        cluster.stop(name)
        self._system.down.add(name)
        self._member_returns = self._count + _ABSENCE

    def pause(self) -> None:
        """Stop pg_recvlogical for the next operations."""
        self._decoder.stop()
        self._consumer_returns = self._count + _ABSENCE

    def loss(self) -> None:
        """Let the primary commit alone, kill it, and promote a lagging standby with
        `--accept-loss`."""
        self._start_absent()
        system, cluster = self._system, self._system.active
        standbys, primary = self._candidates(cluster), system.primary()
        # Only the best standby is accepted.
        candidates = itertools.cycle([*standbys, *set(self._standbys(cluster)) - set(standbys)])
        say(f"    {primary} is lost")
        system.loss_accepted = True
        # A member that reads the archive may have the lost WAL, too.
        readers = set(self._standbys(cluster)) - set(standbys)
        system.journal.allow("accepted loss", primary, *readers)
        for name in standbys:
            cluster.stop(name)
        system.execute(f"INSERT INTO {TABLE} VALUES ({-self._count}, 'doomed')")
        self._kill(cluster, primary)
        cluster.start(*standbys)

        def promoted() -> bool:
            if not cluster.passes("/primary"):
                system.note_warnings()
                cluster.command("failover", "--candidate", next(candidates), "--accept-loss")
            return bool(cluster.passes("/primary"))

        wait_through_errors("a primary after the accepted loss", promoted)
        cluster.start(primary)
        if system.by_archive:  # It may have replayed lost WAL, and cannot rewind without a server.
            system.follow(streaming=True)
            system.wait_replayed(*system.running(system.passive))
            system.follow(streaming=False)

    def cross_site(self) -> None:
        """Turn synchronous_cross_site on or off."""
        system, modes = self._system, ["prefer_remote", "remote_only"]
        mode = "any" if system.is_cross_site() else self._random.choice(modes)
        say(f"    {mode}")
        system.first.insist("edit-config", "--set", f"synchronous_cross_site={mode}")

    def site_switchover(self) -> None:
        self._start_absent()
        system, cluster = self._system, self._system.first
        site = self._site(of_leader=False)
        say(f"    to {site}")
        cluster.insist("switchover", "--site", site)
        assert cluster.sites[leader := system.leader(cluster)] == site, f"{leader} leads"

    def lose_primary_site(self) -> None:
        self._lose_site(of_leader=True)

    def lose_other_site(self) -> None:
        self._lose_site(of_leader=False)

    def _site(self, of_leader: bool) -> str:
        sites = self._system.first.sites
        leaders = sites[self._system.leader(self._system.first)]
        return next(site for site in sites.values() if (site == leaders) == of_leader)

    def _lose_site(self, of_leader: bool) -> None:
        """Kill all hosts of a site at once. If `pgregent why` has promised that writes continue,
        restart the hosts only after a commit."""
        self._start_absent()
        system, cluster = self._system, self._system.first
        site, leader = self._site(of_leader), system.leader(cluster)
        names = [name for name in system.running(cluster) if cluster.sites[name] == site]
        goes_on = cluster is system.active and not self._forecast(site)["stops_writes"]
        system.note_warnings()
        say(f"    {site}: {', '.join(names)}")
        self._kill(cluster, *names)
        if goes_on:
            self._wait_for_commit(site)
        elif cluster is system.passive and of_leader:
            self._wait_for_successor(cluster, leader)
        else:
            time.sleep(_OUTAGE_S)
        cluster.start(*names)

    def _forecast(self, site: str) -> dict:
        """Return what `pgregent why` predicts for the loss of a site. With
        `synchronous_cross_site`, the loss has to be harmless once all members are back."""
        system = self._system
        is_protected = system.synchronous and not system.absent and system.is_cross_site()

        def forecast() -> dict | None:
            loss = system.first.why().get("sites", {}).get(site)
            is_harmful = loss and (loss["stops_writes"] or loss["loses_commits"])
            return None if is_protected and is_harmful else loss

        loss = wait_through_errors(f"`why` shows that {site} may fail", forecast)
        say(f"    why: {loss['text']}")
        return loss

    def failback(self) -> None:
        """After a switchover that names no target, the primary returns to its site, or to its
        member if it has not left the site. A second failback within an hour must not happen."""
        self.finish()
        system, cluster = self._system, self._system.active
        home, before = system.primary(), self._failbacks()
        while (away := system.primary()) == home:
            cluster.insist("switchover")
        site = cluster.sites.get(home)
        by_site = site != cluster.sites.get(away)
        wanted = {n for n in cluster.sites if cluster.sites[n] == site} if by_site else {home}
        say(f"    from {away} to {site if by_site else home}")
        to = {"site": site} if by_site else {"member": home}
        cluster.configure({"failback": {**to, "after": _FAILBACK_AFTER_S}})

        if any(time.time() - at < _FAILBACK_EVERY_S for at in before):
            time.sleep(3 * _FAILBACK_AFTER_S)
        else:
            wait_through_errors("the failback", lambda: self._failbacks().keys() - before.keys())
        after = self._failbacks()
        if new := [name for at, name in after.items() if at not in before]:
            assert set(new) <= wanted, f"the failback went to {new}"
        else:
            say(f"    {cluster.why().get('failback')}")
        gaps = [later - earlier for earlier, later in itertools.pairwise(after)]
        assert all(gap >= _FAILBACK_EVERY_S for gap in gaps), f"seconds between failbacks: {gaps}"
        cluster.configure({"failback": None})

    def _failbacks(self) -> dict[float, str]:
        """Return the time and the new primary of each failback in the cluster's history."""
        history = wait_through_errors("the history", lambda: self._system.status().get("history"))
        return {one["at"]: one["member"] for one in history if "failback" in one["why"]}

    def restore(self) -> None:
        """Restore the cluster to a moment ago, and do what the command then tells the operator."""
        system, cluster, subscriber = self._system, self._system.active, self._consumers.subscriber
        self.finish()
        rows = stored_keys(system, system.primary())
        ((now,),) = system.execute("SELECT clock_timestamp()::text")
        system.execute("INSERT INTO spaced VALUES ('given up')")
        system.wait_replayed(*system.running())
        name = self._random.choice([system.primary(), *self._candidates(cluster)])
        say(f"    on {name}, to {now}")
        # The standby cluster has replayed WAL that is given up, too.
        system.journal.allow("restore", *(n for n in system.running() if n != name))
        done = cluster.command("restore", "--time", now, "--member", name)
        assert done.code == 0 and "WARNING" not in done.err, done.message
        system.loss_accepted = system.rolled_back = True
        missing = rows - stored_keys(system, system.primary())
        assert not missing, f"the restore has lost {len(missing)} rows from before its target"
        assert not system.execute("SELECT 1 FROM spaced WHERE token = 'given up'")

        for consumer in (subscriber, self._consumers.decoder):
            system.replace_lost_slot(consumer.slot)
        assert not self._publisher.is_enabled(), "the restored subscription would skip rows"
        self._publisher.subscribe_again()
        subscriber.subscribe_again()
        wait_through_errors(
            "the subscriber has its rows again", lambda: rows <= subscriber.keys().keys()
        )
        # Its requests for the abandoned timeline may have moved its slot back to removed WAL.
        receiver = self._consumers.receiver
        receiver.stop()
        own = f"FROM pg_replication_slots WHERE slot_name = '{receiver.slot}' AND NOT active"
        drop = f"SELECT pg_drop_replication_slot(slot_name) {own}"
        wait_through_errors("the receiver's slot is dropped", lambda: system.execute(drop))
        wait_through_errors("the agent has recreated it", lambda: system.execute(f"SELECT 1 {own}"))
        receiver.start_afresh()
        self._upgrades.take_backup()
        system.follow(streaming=True)
        second = system.passive
        for member in (system.leader(second), *self._standbys(second)):
            second.reinit(member, "--wait", insist=True)
        system.wait_replayed(*second.names)
        if system.by_archive:
            system.follow(streaming=False)

    def staging(self) -> None:
        copies.staging(self._system)

    def restore_copy(self) -> None:
        name = self._random.choice(self._system.running(self._system.active))
        say(f"    on {name}")
        copies.restore_copy(self._system, name)

    def backup_run(self) -> None:
        kind = self._random.choice(["full", "diff", "incr"])
        copies.backup(self._system, "last_backup", "run", "--type", kind)

    def backup_test(self) -> None:
        """Run `pgregent backup test`. Without a standby, name the primary, because the command only
        uses the primary if it is told to."""
        system = self._system
        member = () if self._standbys(system.active) else ("--member", system.primary())
        copies.backup(system, "last_successful_test", "test", *member)

    def archive_gap(self) -> None:
        self._start_absent()
        findings.heal_archive_gap(self._system)

    def clear_reports(self) -> None:
        findings.clear_reports(self._system)

    def claim_archive(self) -> None:
        copies.claim_archive(self._system)

    def cleanup_job(self) -> None:
        copies.cleanup_job(self._system)

    def swap(self) -> None:
        """Exchange the roles of the active and the standby cluster, as docs/operations.md
        describes."""
        system = self._system
        old, new = system.clusters
        if system.by_archive:  # Logical slots are copied only from a host.
            system.follow(streaming=True)
            query = "SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming'"
            wait_through_errors(
                "the standby cluster streams", lambda: new.sql(system.leader(new), query)
            )
        wait_through_errors(
            "the standby cluster has the slots",
            lambda: not any("slot_missing" in kinds for kinds in new.warnings().values()),
        )
        to = new.address
        said = old.insist("demote-cluster", "--host", to["host"], "--port", to["port"])
        lsn = re.findall(r"\b[0-9A-F]+/[0-9A-F]+\b", said)[-1]
        say(f"    {old.names[0][0]} is demoted at {lsn}")
        past = f"SELECT 1 WHERE pg_last_wal_replay_lsn() > '{lsn}'"
        wait_through_errors(
            f"the standby cluster passes {lsn}", lambda: new.sql(system.leader(new), past)
        )
        system.note_warnings()
        new.insist("promote-cluster")
        say(f"    {new.names[0][0]} is promoted")
        system.active, system.passive = new, old
        old.configure({"slots": {CLUSTER_SLOT: None}})
        system.follow(streaming=True)
        if system.by_archive:
            system.wait_replayed(*system.running(old))
            system.follow(streaming=False)

    def switch_cluster(self) -> None:
        self._start_absent()
        switch_sites(self._system, self._random)

    def rehearsal(self) -> None:
        self._start_absent()
        options = self._random.choice([[], ["--rehearsal"]])
        rehearse(self._system, self._gate, self._writers, options)

    def patroni(self) -> None:
        """Give the active cluster back to Patroni, and adopt it again."""
        self._start_absent()
        system, cluster = self._system, self._system.active
        standbys, primary = self._standbys(cluster), system.primary()
        for name in (*standbys, primary):
            cluster.stop(name)
        for name in (primary, *standbys):
            done = cluster.on_host(name, "release")
            assert done.code == 0, f"release on {name}: {done.message}"
        cluster.bin_dir = self._upgrades.bin_dir
        cluster.start_patroni(primary)
        system.primary()
        cluster.start_patroni(*standbys)
        system.adopt([primary, *standbys])

    def minor(self) -> None:
        self._start_absent()
        self._upgrades.minor()

    def upgrade(self) -> None:
        self.finish()
        self._upgrades.major()

    def upgrade_keep(self) -> None:
        self.finish()
        self._upgrades.major(keep=self._candidates(self._system.active)[-1])

    def upgrade_rollback(self) -> None:
        self.finish()
        self._upgrades.roll_back(keep=self._candidates(self._system.active)[-1])

    def upgrade_back(self) -> None:
        self.finish()
        self._upgrades.go_back(self._random)

    def upgrade_on(self) -> None:
        self.finish()
        self._upgrades.go_on(self._random)

    def finish(self) -> None:
        """Bring back members and consumers, and finish the last upgrade."""
        self._start_absent()
        self._resume()
        self._upgrades.finish()


OPERATIONS: dict[str, tuple[Callable[[Operations], None], int]] = {
    "switchover": (Operations.switchover, 5),
    "unlogged": (Operations.unlogged, 1),
    "warmup": (Operations.warmup, 1),
    "stop": (Operations.stop, 2),
    "stop-cluster": (Operations.stop_cluster, 1),
    "lose-successor": (Operations.lose_successor, 1),
    "agent-without-dcs": (Operations.agent_without_dcs, 1),
    "kill": (Operations.kill, 5),
    "crash": (Operations.crash, 2),
    "missing-disk": (Operations.missing_disk, 2),
    "freeze": (Operations.freeze, 2),
    "stall": (Operations.stall, 2),
    "timeout": (Operations.timeout, 2),
    "lock": (Operations.lock, 1),
    "no-fork": (Operations.no_fork, 1),
    "damage": (Operations.damage, 1),
    "restart": (Operations.restart, 2),
    "locked-out-restart": (Operations.locked_out_restart, 1),
    "report": (Operations.report, 1),
    "reinit": (Operations.reinit, 2),
    "repair-in-place": (Operations.repair_in_place, 3),
    "lost-marker": (Operations.lost_marker, 1),
    "rewind": (Operations.rewind, 2),
    "rewind-twice": (Operations.rewind_twice, 0),
    "mode": (Operations.mode, 1),
    "parameters": (Operations.parameters, 1),
    "equalize": (Operations.equalize, 1),
    "load": (Operations.load, 2),
    "down": (Operations.down, 2),
    "pause": (Operations.pause, 2),
    "loss": (Operations.loss, 1),
    "cross-site": (Operations.cross_site, 2),
    "site-switchover": (Operations.site_switchover, 2),
    "lose-primary-site": (Operations.lose_primary_site, 2),
    "lose-other-site": (Operations.lose_other_site, 1),
    "failback": (Operations.failback, 1),
    "restore": (Operations.restore, 1),
    "staging": (Operations.staging, 1),
    "restore-copy": (Operations.restore_copy, 1),
    "backup-run": (Operations.backup_run, 1),
    "backup-test": (Operations.backup_test, 1),
    "archive-gap": (Operations.archive_gap, 0),
    "clear-reports": (Operations.clear_reports, 1),
    "claim-archive": (Operations.claim_archive, 0),
    "cleanup-job": (Operations.cleanup_job, 0),
    "swap": (Operations.swap, 1),
    "switch-cluster": (Operations.switch_cluster, 2),
    "rehearsal": (Operations.rehearsal, 1),
    "patroni": (Operations.patroni, 1),
    "minor": (Operations.minor, 1),
    "upgrade": (Operations.upgrade, 0),
    "upgrade-back": (Operations.upgrade_back, 0),
    "upgrade-on": (Operations.upgrade_on, 0),
    "upgrade-keep": (Operations.upgrade_keep, 0),
    "upgrade-rollback": (Operations.upgrade_rollback, 0),
    "finish": (Operations.finish, 0),
}
"""Each operation's method, and its weight in the random draw."""
USING_BACKUPS = (
    "backup-run",
    "staging",
    "restore-copy",
    "backup-test",
    "archive-gap",
    "claim-archive",
    "cleanup-job",
)
"""After each of these, the archive is checked by a restore."""
WITH_PGBACKREST = ("restore", *USING_BACKUPS)
MAJOR_UPGRADES = (
    "upgrade",
    *["upgrade-back"] * 3,
    "upgrade-rollback",
    "upgrade-on",
    "upgrade-keep",
)
"""There are few versions, so these are spread over a run, in this order."""
COMMITTING = ("upgrade", "upgrade-on")
BEFORE_FINISH = ("reinit", "rewind", "switchover", "kill")
"""These come in a random order between each upgrade that is not cancelled and its `finish`."""
PLANNED = frozenset(
    {"switchover", "stop", "restart", "mode", "parameters", "minor", "upgrade", "upgrade-keep"}
    | {"cross-site", "site-switchover", "failback", "warmup", "timeout", "equalize", *USING_BACKUPS}
)
"""The operations that may fail no transaction behind the pooler."""
