"""Checks the whole system after every operation of a scenario. A failure raises AssertionError."""

import random
import re
import time
from collections.abc import Callable
from dataclasses import dataclass

import psycopg

from pgregent.operations.drill.verdict import LOST
from tests.rigs.cluster.checkers.rows import lost_or_repeated
from tests.scenario import findings
from tests.scenario.consumers import TABLE, Consumers, Decoder, Subscriber, segment_number
from tests.scenario.contents import INTACT_KEYS, amcheck, stored_keys
from tests.scenario.publisher import Publisher
from tests.scenario.system import WITHIN_S, System, say, wait_through_errors
from tests.scenario.writers import SLOWDOWN, AdjustableWriters

_KEYS = f"SELECT key FROM {TABLE}"
_SEGMENT = "SELECT pg_walfile_name(pg_current_wal_lsn())"
_STIR_S = 4.0
_KEPT_BYTES = 192 << 20
"""The old WAL that a member may keep: twice the sum of `wal_keep_size` and `max_wal_size`."""


class _FailedOverError(Exception):
    """The primary changed during a check, as it may on an overloaded machine."""


@dataclass(frozen=True, slots=True)
class _Mark:
    """A marker row, and the rows that were committed before it."""

    key: int
    before: frozenset[int]
    time: str
    lsn: str
    segment: str


def _some(keys: set[int] | frozenset[int]) -> str:
    return f"{len(keys)} rows, such as {sorted(keys)[:3]}"


class Checks:
    def __init__(
        self,
        system: System,
        consumers: Consumers,
        writers: AdjustableWriters,
        seed: int,
        unchecked: str,
        *,
        publisher: Publisher,
        protects_subscriptions: bool,
    ) -> None:
        self._publisher = publisher
        self._protects_subscriptions = protects_subscriptions
        self._unchecked = unchecked
        self._system, self._consumers, self._writers = system, consumers, writers
        self._random = random.Random(seed)
        self._marks: list[_Mark] = []
        self._backups_replaced = 0
        self._lost: set[int] = set()
        """Acknowledged rows whose loss was excused."""
        self._excuses: dict[str, set[str]] = {}
        """For each consumer: the warnings that apply to changes which it has not read yet."""
        self._excused: set[str] = set()
        """The kinds of findings that report damage which was excused."""
        self._primary, self._timeline, self._stirred = "", "", 0.0

    def run(self, restore: bool, last: bool = False) -> None:
        system = self._system
        if self._backups_replaced != system.backups_replaced:
            self._backups_replaced, self._marks = system.backups_replaced, []
        for _ in range(5):
            try:
                self._run(restore, last)
            except (_FailedOverError, psycopg.OperationalError) as error:
                say(f"    checking again: {str(error).splitlines()[0]}")
            else:
                system.warned.clear()
                system.rolled_back = system.diverged = False
                system.loss_accepted, system.was_asynchronous = False, not system.synchronous
                return
        raise AssertionError("the primary does not stay for the length of a check")

    def _run(self, restore: bool, last: bool) -> None:
        mark = self._mark()
        self._note_excuses()
        self._history()
        self._subscription()
        self._members(mark)
        if self._system.active.sites and self._system.is_cross_site():
            self._until("commits are in two sites, or an alert says otherwise", self._spans_sites)
        with self._writers.slowed():
            self._copies(mark, restore, last)
        resumed = time.monotonic()
        self._until(
            "the writers have their full rate for the next operation",
            lambda: self._writers.acknowledged_since(resumed) > SLOWDOWN,
        )
        self._marks.append(mark)

    def _copies(self, mark: _Mark, restore: bool, last: bool) -> None:
        """Check the members, the consumers with their slots, and the archive."""
        self._contents(mark, catalogs=restore)
        for consumer in (self._consumers.subscriber, self._consumers.decoder):
            if not consumer.paused:
                self._consumer(consumer, mark)
        self._receiver(mark)
        # Slots get the time of one operation to move.
        if last or self._marks:
            self._slots(mark if last else self._marks[-1])
        if not (self._system.absent or self._consumers.decoder.paused or self._unchecked):
            self._wal_shrinks(mark)
        self._until(f"the archive has {mark.segment}", lambda: self._is_archived(mark))
        if last:
            self._until("doctor finds nothing critical", self._is_healthy_for_doctor)
        if restore:
            self._restore(mark)

    def check_findings(self) -> None:
        """Check that the agents export no warning but those that this system deserves."""
        unexpected: dict[str, set[str]] = {}

        def is_silent() -> bool:
            for cluster in self._system.clusters:
                unexpected[cluster.scope] = findings.warnings(cluster) - self._deserved_warnings()
                if self._system.by_archive and cluster is not self._system.active:
                    # A standby cluster can copy logical slots only from a host.
                    unexpected[cluster.scope] -= {"slot_missing", "upstream_slot_not_copied"}
            return not any(unexpected.values())

        try:
            self._until("the metrics show no unexpected warning", is_silent)
        except AssertionError as error:
            raise AssertionError(f"{error}: {unexpected}") from None

    def _deserved_warnings(self) -> set[str]:
        """The DCS has one server, and the operations on sites check what the loss of one does.
        The operator's own tools take and test most backups. Reports of excused damage stay until
        they are cleared, and a near miss for an hour. Slots have no limit, as under Patroni."""
        own_backups = {"backup_unknown", "backup_untested"}
        usual = {"dcs_not_redundant", "site_critical", "near_miss", "upstream_slot_unsafe"}
        return usual | own_backups | self._excused

    def _is_healthy_for_doctor(self) -> bool:
        """Return whether `doctor` finds nothing critical. Archive gaps and lost slots are ignored,
        because reports of excused damage stay until they are cleared."""
        excused = ("--ignore", "archive_gap", "--ignore", "slot_lost")
        if "subscription_gap" in self._excused:
            excused += ("--ignore", "subscription_gap")
        return all(cluster.cli("doctor", *excused).code < 2 for cluster in self._system.clusters)

    def _spans_sites(self) -> bool:
        system = self._system
        is_reported = "site_unprotected" in system.active.warnings().get(self._primary, ())
        return system.confirms_remotely(self._primary) != is_reported

    def _is_archived(self, mark: _Mark) -> bool:
        return self._system.backups.has(mark.segment)

    def _sql(self, query: str) -> list[tuple]:
        return self._system.sql(self._primary, query)

    def _keys(self) -> frozenset[int]:
        return frozenset(key for (key,) in self._sql(_KEYS))

    def _mark(self) -> _Mark:
        system = self._system
        wait_through_errors("the primary accepts writes", lambda: system.execute(_SEGMENT))
        self._primary = system.primary()
        self._timeline = self._sql(_SEGMENT)[0][0][:8]
        before, key = self._keys(), -time.time_ns()
        ((now, lsn),) = self._sql("SELECT clock_timestamp()::text, pg_current_wal_lsn()::text")
        self._sql(
            f"INSERT INTO {TABLE} VALUES ({key}, 'marker'); INSERT INTO spaced VALUES ('{key}');"
            "INSERT INTO scratch VALUES (1); TRUNCATE scratch"
        )
        ((segment,),) = self._sql("SELECT pg_walfile_name(pg_switch_wal() - 1)")
        self._stirred = time.monotonic()
        return _Mark(key, before, now, lsn, segment)

    def _stir(self) -> None:
        """Force a checkpoint and a new WAL segment every few seconds, as time would in production.
        Raise _FailedOverError if the primary has changed."""
        if time.monotonic() - self._stirred < _STIR_S:
            return
        self._stirred = time.monotonic()
        try:
            self._sql("CHECKPOINT")
            timeline = self._sql("SELECT pg_walfile_name(pg_switch_wal())")[0][0][:8]
        except psycopg.Error:
            timeline = ""
        if timeline != self._timeline:
            raise _FailedOverError(f"{self._primary} was interrupted as the primary")

    def _until(self, what: str, condition: Callable[[], object]) -> None:
        def attempt() -> object:
            self._stir()
            return condition()

        began = time.monotonic()
        wait_through_errors(what, attempt)
        if (took := time.monotonic() - began) > 15:
            say(f"    after {took:.0f} s: {what}")

    def _note_excuses(self) -> None:
        """Record the warnings that excuse a consumer's missing or extra rows. A missing slot counts
        only if the member that is now the primary lacked it."""
        system = self._system
        found = system.warned.get(self._primary, set()) & {"slot_missing"}
        found |= set().union(*system.warned.values()) & {"slot_unprotected"}
        if system.diverged and "slot_unprotected" in found:
            # The new primary cannot know whether a consumer has received the discarded WAL.
            self._excused.add("slot_lost")
        if system.loss_accepted:
            found.add("accepted loss")
        for consumer in self._consumers.all:
            self._excuses.setdefault(consumer.slot, set()).update(found)

    def _history(self) -> None:
        """Check that the writers can write, and that the primary has all acknowledged rows."""
        began = time.monotonic()
        self._until("a write is acknowledged", lambda: self._writers.acknowledged_since(began))
        history = self._writers.history
        known = {attempt.key for attempt in history}
        keys = [key for (key,) in self._sql(_KEYS) if key in known]
        found = lost_or_repeated([a for a in history if a.key not in self._lost], keys)
        if self._system.loss_accepted or self._system.was_asynchronous:
            lost = {a.key for a in history if a.outcome == "ok"} - set(keys) - self._lost
            if lost:
                say(f"    lost, as the mode or the operator allows: {_some(lost)}")
            self._lost |= lost
            found = [violation for violation in found if violation.kind != LOST]
        assert not found, f"{len(found)} violations of the history, such as {found[0]}"

    def _subscription(self) -> None:
        """Check that the cluster has each of its publisher's rows once."""
        system, publisher = self._system, self._publisher
        missing, extra = publisher.differences()
        assert not extra, f"the subscription has applied twice: {_some(extra)}"
        may_lose = system.loss_accepted or system.was_asynchronous
        if may_lose or len(system.clusters) > 1:
            # Only `switch-cluster` proves that a promoted standby cluster has all WAL.
            self._excused.add("subscription_gap")
        if missing:
            assert may_lose or not self._protects_subscriptions, (
                f"the subscription misses {_some(missing)}"
            )
            say(
                f"    the subscription misses, as the mode or the operator allows: {_some(missing)}"
            )
            publisher.subscribe_again()
            assert publisher.differences() == (set(), set()), "the new subscription's rows differ"
        if system.synchronous and self._protects_subscriptions:
            self._until("the subscription's commits wait for a standby", publisher.is_protected)

    def _members(self, mark: _Mark) -> None:
        query = f"SELECT 1 FROM spaced WHERE token = '{mark.key}'"
        for name in self._system.running():
            self._until(f"{name} replays the marker", lambda n=name: self._system.sql(n, query))

    def _contents(self, mark: _Mark, catalogs: bool) -> None:
        """Check that every member has the primary's rows and no others, and passes pg_amcheck."""
        system = self._system
        for name in system.running():
            got = stored_keys(system, name)
            assert not (missing := mark.before - got), f"{name} lacks {_some(missing)}"
            extra = self._not_on_primary(got)
            assert not extra, f"{name} has what a failover discarded: {_some(extra)}"
            amcheck(system, name, system.machine.bin_dir, catalogs)

    def _consumer(self, consumer: Subscriber | Decoder, mark: _Mark) -> None:
        if self._system.replace_lost_slot(consumer.slot):
            mark = self._mark()
        self._until(f"{consumer.slot} receives the marker", lambda: consumer.keys()[mark.key])
        got = consumer.keys()
        twice = {key for key, count in got.items() if count > 1}
        assert not twice, f"{consumer.slot} has applied twice: {_some(twice)}"
        missing, extra = mark.before - got.keys(), self._not_on_primary(set(got))
        excuses = self._excuses.pop(consumer.slot)
        if missing and not self._system.rolled_back:
            assert "slot_missing" in excuses, f"{consumer.slot} misses {_some(missing)}"
            lost = "slot_lost" in self._system.cleared or any(
                "slot_lost" in k for s in self._system.clusters for k in s.warnings().values()
            )
            assert lost, f"{consumer.slot} misses {_some(missing)}, and no slot is reported lost"
        if extra:
            allowed = excuses & {"slot_unprotected", "accepted loss"}
            assert allowed, f"{consumer.slot} has what a failover discarded: {_some(extra)}"
        if missing or extra:
            counts = f"{len(missing)} missing and {len(extra)} extra rows"
            say(f"    {consumer.slot}: {counts}, excused by {sorted(excuses)}")
            self._excused.add("slot_lost")
            consumer.repair(missing, extra)

    def _not_on_primary(self, keys: set[int]) -> set[int]:
        """Return the keys that the primary lacks. A commit that waits for a standby is not visible
        yet, so missing keys are looked up again after a later write was acknowledged."""
        began = time.monotonic()
        if not (keys := keys - self._keys()):
            return keys
        self._until("a write is acknowledged", lambda: self._writers.acknowledged_since(began))
        return keys - self._keys()

    def _receiver(self, mark: _Mark) -> None:
        receiver = self._consumers.receiver
        self._until(f"pg_receivewal has {mark.segment}", lambda: receiver.has(mark.segment))
        assert not receiver.gaps(), f"pg_receivewal lacks the segments {receiver.gaps()}"
        receiver.prune()

    def _slots(self, mark: _Mark) -> None:
        system = self._system
        idle = system.absent | {c.slot for c in self._consumers.all if c.paused}
        idle |= {f"pgregent_for_{name}" for name in system.absent}  # The standbys' copies.
        query = (
            "SELECT slot_name, restart_lsn::text FROM pg_replication_slots"
            f" WHERE restart_lsn < '{mark.lsn}' OR wal_status = 'lost'"
        )
        behind: dict[str, str] = {}

        def moved(name: str) -> bool:
            behind.clear()
            for slot, lsn in system.sql(name, query):
                if slot not in idle and not re.fullmatch(self._unchecked, slot):
                    behind[slot] = lsn
            return not behind

        for name in system.running():
            try:
                self._until(f"the slots on {name} pass {mark.lsn}", lambda n=name: moved(n))
            except AssertionError as error:
                raise AssertionError(f"{error}: {behind}") from None

    def _wal_shrinks(self, mark: _Mark) -> None:
        query = "SELECT name FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'"
        size = self._system.active.machine.segment_size

        def small(name: str) -> bool:
            oldest = min(segment_number(file, size) for (file,) in self._system.sql(name, query))
            if oldest >= segment_number(mark.segment, size) - _KEPT_BYTES // size:
                return True
            self._system.sql(name, "CHECKPOINT")
            return False

        for name in self._system.running():
            self._until(f"pg_wal shrinks on {name}", lambda n=name: small(n))

    def _restore(self, mark: _Mark) -> None:
        backups = self._system.backups
        newest = backups.newest_timeline()
        own = int(self._sql(_SEGMENT)[0][0][:8], 16)
        assert newest <= own, f"the archive has timeline {newest}, but the primary is on {own}"
        # A former primary may still be archiving its last segments.
        deadline = time.monotonic() + WITHIN_S / 4
        while (missing := mark.before - (got := backups.restored(INTACT_KEYS))) and (
            time.monotonic() < deadline
        ):
            self._stir()
        if missing and self._system.has_warned_of("archive_gap"):
            say(f"    the restore lacks {_some(missing)}, excused by archive_gap")
            self._excused.add("archive_gap")
            return
        assert not missing, f"the restore of the oldest backup lacks {_some(missing)}"
        extra = self._not_on_primary(got)
        assert not extra, f"the restore has what a failover discarded: {_some(extra)}"

        target = self._random.choice([*self._marks, mark])
        got = backups.restored(INTACT_KEYS, target.time)
        missing = (target.before & mark.before) - got
        assert not missing, f"the restore to {target.time} lacks {_some(missing)}"
        assert target.key not in got, f"the restore to {target.time} went past that time"
        say(f"    restored {len(mark.before)} rows, and {len(got)} as of {target.time}")
