"""Runs a scenario: builds the system, applies the operations, checks after each, and cleans up."""

import random
import shutil
from collections.abc import Sequence
from contextlib import ExitStack, nullcontext, suppress
from dataclasses import dataclass
from pathlib import Path
from subprocess import TimeoutExpired
from tempfile import TemporaryDirectory

from psycopg.sql import as_string

from pgregent.operations.drill.writers import Client, Pace, Writers, create_table
from pgregent.postgres.programs import installation
from tests.rigs.cluster.checkers import clones
from tests.rigs.cluster.clone_journal import CloneJournal
from tests.rigs.cluster.plain import reap
from tests.rigs.cluster.processes import kill_all_of
from tests.rigs.places import make_directory
from tests.rigs.postgresql.versions import LAST_FOR_PGBACKREST
from tests.scenario import contents, findings
from tests.scenario.backups import BaseBackup, PgBackRest
from tests.scenario.checks import Checks
from tests.scenario.consumers import TABLE, Consumers
from tests.scenario.gated import LocalGate
from tests.scenario.hosts import Machine
from tests.scenario.operations import (
    BEFORE_FINISH,
    COMMITTING,
    MAJOR_UPGRADES,
    OPERATIONS,
    PLANNED,
    USING_BACKUPS,
    Operations,
)
from tests.scenario.pooled import PooledEntry
from tests.scenario.publisher import Publisher
from tests.scenario.stores import STORES, Store
from tests.scenario.system import CLUSTER_SLOT, SITES, Cluster, System, say, wait_through_errors
from tests.scenario.upgrades import Upgrades
from tests.scenario.writers import AdjustableWriters

_CREATORS = ("the consumer", "Patroni", "pgregent")
_RESTORE_EVERY = 10
_PACE = Pace(rate=20, connect_timeout=5, pause_when_refused=0.2)


@dataclass(frozen=True, slots=True)
class Plan:
    versions: Sequence[Path]
    """The bin directory to begin with, and those to upgrade to."""
    synchronous: bool
    seed: int
    operations: Sequence[str]
    logs: Path
    """Where the logs are copied after a failure."""
    unchecked_slots: str = ""
    store: Store = STORES["etcd"]
    segment_megabytes: int = 16
    findings: bool = False
    """Whether the agents check often, and their findings are checked."""
    protects_subscriptions: bool = True
    """Whether a synchronous failover must keep a subscription's rows, unlike up to 0.6.0."""


def draw(seed: int, count: int, names: Sequence[str]) -> list[str]:
    """Return `count` random operations, with the major upgrades and their faults inserted among
    them."""
    weights = [OPERATIONS[name][1] for name in names]
    chance = random.Random(seed)
    drawn = chance.choices(names, weights, k=count) if any(weights) else []
    if any(weights):  # pgBackRest is in use only until the first upgrade.
        early = count // (len(MAJOR_UPGRADES) + 1)
        wanted = [name for name in USING_BACKUPS if name in names]
        places = chance.sample(range(early), min(early, len(wanted)))
        for place, name in zip(places, wanted, strict=False):
            drawn[place] = name
    upgrades = [name for name in MAJOR_UPGRADES if name in names]
    for number, name in reversed(list(enumerate(upgrades, 1))):
        place, faults = number * count // (len(upgrades) + 1), list[str]()
        if name in COMMITTING:
            # `rewind-twice` needs members that have not been cloned since the upgrade.
            faults = ["rewind-twice", *chance.sample(BEFORE_FINISH, len(BEFORE_FINISH))]
            faults = [*(fault for fault in faults if fault in names), "finish"]
        elif name == "upgrade-keep":
            faults = [*(fault for fault in ("switchover", "kill") if fault in names), "finish"]
        drawn[place:place] = [name, *faults]
    return drawn


def run(plan: Plan) -> None:
    """Run the scenario of this plan. Raise AssertionError at the first check that fails."""
    with ExitStack() as stack:
        location = Path(stack.enter_context(TemporaryDirectory(prefix="space-", dir="/tmp")))
        base = make_directory("pgregent-scenario-")
        stack.callback(shutil.rmtree, base)
        stack.callback(reap)
        stack.callback(kill_all_of, base)
        owner = installation.service_owner()
        oldest, *newer = (installation.reachable_bin_dir(one, owner, base) for one in plan.versions)
        machine = Machine(base, oldest, location, plan.segment_megabytes << 20)
        version = installation.postgres_version(oldest)
        tool = PgBackRest if version.major <= LAST_FOR_PGBACKREST else BaseBackup
        backups = tool(machine, inline=False)
        dcs, store = stack.enter_context(plan.store.running())
        journal = CloneJournal()
        first, second = (
            Cluster(names, machine, backups, store, journal)
            for names in (("a1", "a2", "a3", "a4"), ("b1", "b2"))
        )
        first.sites = SITES
        if plan.findings:
            first.pgregent = second.pgregent = {"doctor": findings.INTERVALS}
        stack.enter_context(first)
        stack.enter_context(second)
        system = System(first, second, plan.seed % 2 == 0, backups, dcs)
        consumers = Consumers(machine, system.conninfo)
        stack.callback(consumers.stop)
        publisher = Publisher(system)
        stack.callback(publisher.stop)
        pooled = stack.enter_context(PooledEntry(system))
        gate = stack.enter_context(LocalGate(system))
        how = "the archive" if system.by_archive else "streaming"
        say(f"PostgreSQL {version}, {tool.__name__}; the standby cluster follows by {how}")
        try:
            _build(plan, machine, system, consumers)
            publisher.start()
            assert system.execute("SHOW wal_segment_size") == [(f"{plan.segment_megabytes}MB",)]
            pooled.follow_active_cluster()
            gate.start()
            direct = Client(number=1, conninfo=system.conninfo, pace=_PACE)
            clients = [direct, pooled.client(2), gate.client(3)]
            writers = stack.enter_context(AdjustableWriters(TABLE, clients))
            checks = Checks(
                system,
                consumers,
                writers,
                plan.seed,
                plan.unchecked_slots,
                publisher=publisher,
                protects_subscriptions=plan.protects_subscriptions,
            )
            upgrades = Upgrades(system, machine, consumers, newer, publisher=publisher)
            operations = Operations(
                system, consumers, upgrades, writers, gate=gate, publisher=publisher, seed=plan.seed
            )
            _operate(plan, system, operations, checks, writers=writers, pooled=pooled, gate=gate)
        except BaseException:
            _keep_logs(plan.logs, base, system)
            pooled.keep_logs(plan.logs)
            raise


def _build(plan: Plan, machine: Machine, system: System, consumers: Consumers) -> None:
    """Start both clusters and the consumers. Two members begin under Patroni, if the DCS allows
    that, and the others join after the adoption."""
    first, second = system.clusters
    start = first.start_patroni if plan.store.has_patroni else first.start
    kinds = [kind for kind in _CREATORS if plan.store.has_patroni or kind != "Patroni"]
    creators = {c: kinds[(plan.seed + n) % len(kinds)] for n, c in enumerate(consumers.all)}
    say("slots: " + ", ".join(f"{c.slot} by {creator}" for c, creator in creators.items()))
    slots = {c.slot: c.definition for c in consumers.all}
    patronis = {c.slot: c.definition for c in consumers.all if creators[c] == "Patroni"}
    mode = {"synchronous_mode": "quorum" if plan.synchronous else False}
    system.synchronous, system.was_asynchronous = plan.synchronous, not plan.synchronous
    common = first.dynamic

    def wait_for_slot(name: str, member: str = "") -> None:
        query = f"SELECT 1 FROM pg_replication_slots WHERE slot_name = '{name}'"
        wait_through_errors(
            f"the slot {name}", lambda: first.sql(member or system.primary(), query)
        )

    first.dynamic = {**common, "slots": patronis}
    start("a1")
    for statement in (
        f"CREATE TABLESPACE space LOCATION '{machine.tablespace}'",
        as_string(create_table(TABLE)),
        *contents.SCHEMA,
        "CREATE TABLE spaced (token text) TABLESPACE space",
        "CREATE TABLE bulk (filler text) TABLESPACE space",
        "CREATE UNLOGGED TABLE scratch (i int)",
        f"CREATE PUBLICATION everything FOR TABLE {TABLE}",
    ):
        system.execute(statement)
    for name in patronis:
        wait_for_slot(name)
    system.backups.take(first.base / "a1", first.ports["a1"])
    if not plan.store.has_patroni:
        system.journal.allow(clones.FIRST_START, "a2")
    start("a2")
    for name in patronis:
        wait_for_slot(name, "a2")  # Patroni restarts a standby to copy a logical slot.
    say("the first members run, and are backed up")
    if plan.store.has_patroni:
        system.adopt(["a1", "a2"])
    system.primary()

    for consumer in consumers.all:
        if creators[consumer] == "the consumer":
            consumer.start(create_slot=True)
    cluster_slot = {} if system.by_archive else {CLUSTER_SLOT: {"type": "physical"}}
    first.configure({**mode, "slots": slots | cluster_slot})
    for consumer in consumers.all:
        if creators[consumer] != "the consumer":
            wait_for_slot(consumer.slot)
            consumer.start(create_slot=False)
    say("pgregent runs the cluster, and the consumers run")

    source = first.address | ({} if system.by_archive else {"primary_slot_name": CLUSTER_SLOT})
    second.dynamic = {**common, **mode, "slots": slots, "standby_cluster": source}
    system.journal.allow(clones.FIRST_START, "a3", "a4", *second.names)
    first.start("a3", "a4")
    second.start()
    for name in system.running():
        cluster = system.cluster_of(name)
        wait_through_errors(f"{name} runs", lambda s=cluster, n=name: s.get(n, "/health")[0] == 200)
    if system.by_archive:
        system.follow(streaming=False)
    say("all members run")


def _operate(
    plan: Plan,
    system: System,
    operations: Operations,
    checks: Checks,
    *,
    writers: Writers,
    pooled: PooledEntry,
    gate: LocalGate,
) -> None:
    checks.run(restore=False)
    _check_clones(system)
    for number, name in enumerate(plan.operations, 1):
        say(f"{number}/{len(plan.operations)} {name} (the primary is {system.primary()})")
        with pooled.no_failure(writers) if name in PLANNED else nullcontext():
            operations.apply(name)
        pooled.follow_active_cluster()
        if name == "patroni":
            gate.start()
        gate.check_serves(writers)
        is_due = number % _RESTORE_EVERY == 0 or name in USING_BACKUPS
        checks.run(restore=is_due and number < len(plan.operations))
        _check_clones(system)
    say("the last check")
    operations.finish()
    checks.run(restore=True, last=True)
    _check_clones(system)
    if plan.findings:
        checks.check_findings()
    say(f"passed, with {clones.totals(system.journal.clones)}")


def _check_clones(system: System) -> None:
    if found := system.journal.recovered():
        say(f"    {clones.totals(found)}")
        assert not (needless := clones.needless(found)), "; ".join(needless)


def _keep_logs(to: Path, base: Path, system: System) -> None:
    to.mkdir(parents=True, exist_ok=True)
    for cluster in system.clusters:
        for command in ("list", "why"):
            with suppress(TimeoutExpired):
                (to / f"{cluster.names[0][0]}-{command}.txt").write_text(
                    cluster.cli(command).message
                )
    for place in (base, *(cluster.base for cluster in system.clusters)):
        for log in (*place.glob("*/*.log"), *place.glob("*/*/*.log")):
            shutil.copy(log, to / "-".join(log.relative_to(place).parts))
    say(f"the logs are in {to}")
