"""While no shipped alert fires, the cluster survives the loss of any one host, and each repository
can restore it up to its last archived commit.

Each test makes changes from the catalogue. If an alert is raised, the repair has to end it. If none
is raised, the hosts are destroyed, and the rows are counted. The tests share a cluster until it is
destroyed, so each destruction also tests the repairs before it. Unrelated faults share a test, in
which each has to raise its own alert; with `FULL=1`, each is also made alone.

The agents check every few seconds here, and a steadily pending alert counts as raised:
`prometheus.py` says why. So these tests show that an alert follows, but not how soon.
"""

import itertools
import random
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from tests.monitoring.promise import catalogue
from tests.monitoring.promise.catalogue import CATALOGUE, Change, Course, Turn
from tests.monitoring.promise.disaster import BrokenPromise, destroy_and_count
from tests.monitoring.promise.production import CHECKED_S, ENDED_S, LONG_S, Production
from tests.monitoring.promise.prometheus import STEADY_S, Prometheus
from tests.rigs.waiting import LIMIT_S, until

pytestmark = [
    pytest.mark.needs("root", "etcd", "openssl", "pgbackrest", "prometheus"),
    pytest.mark.timeout(1200),
]
ROUTINE = (catalogue.switchover, catalogue.backup, catalogue.rolling_restart)
UNRELATED = (
    ("commits_wait_for_no_standby", "standby_wiped"),
    ("wal_discarded", "etcd_server_down"),
    ("standbys_reject_replication", "standbys_have_a_wrong_pg1_path"),
    ("backups_were_never_tested", "standbys_mount_a_repository_read_only"),
    ("cleanup_job_deletes_data_files", "standbys_tagged_nofailover"),
    ("no_retention", "pause_forgotten"),
    ("standbys_are_read_only", "replication_password_expired", "option_misspelt"),
    ("standbys_would_not_start", "replication_password_changed", "archive_info_deleted"),
    ("wrong_passphrase_on_standbys", "etcd_out_of_space"),
    ("checksum_failed", "standbys_would_not_archive", "file_of_root_in_data_directory"),
    ("damaged_page_backed_up", "archiving_ignores_failures"),
    ("backup_file_damaged", "replay_paused"),
    ("archive_is_read_only", "standbys_are_not_scraped"),
)
"""Lasting faults that are made together, in this order. None may raise or hide another's alert."""
SEED, PAIRS, WIDER_PAIRS = 1, 1, 42
NOTICED_S = 2 * LIMIT_S
"""A fault gets ample time to be noticed."""
UNTIL_HEALED = frozenset({"archive_gap", "no_backup"})
"""Each fault that heals leaves a repository without a usable backup, until the schedule takes one.
Another alert does not show that the fault has been noticed: a switchover makes some pending too."""


class Clusters:
    """Keeps one cluster for the tests of this file, and replaces it once it is destroyed."""

    def __init__(self, bin_dir: Path) -> None:
        self._bin_dir = bin_dir
        self._stack = ExitStack()
        self._cluster: Production | None = None

    def suitable_for(self, changes: Sequence[Change]) -> Production:
        """A fault that heals gets a new cluster, because the schedule waits for many minutes before
        it replaces a second backup."""
        heals = any(change.course is Course.HEALS for change in changes)
        if self._cluster is None or self._cluster.is_destroyed or heals:
            self.close()
            self._cluster = self._stack.enter_context(Production(self._bin_dir))
        return self._cluster

    def close(self) -> None:
        self._stack.close()


@pytest.fixture(scope="module")
def clusters(bin_dir: Path) -> Iterator[Clusters]:
    found = Clusters(bin_dir)
    yield found
    found.close()


def check_promise(
    clusters: Clusters, *changes: Change, noticed_s: float = NOTICED_S, each_alert: bool = False
) -> None:
    """One alert of the lasting faults is enough, unless `each_alert` is set."""
    cluster = clusters.suitable_for(changes)
    try:
        with ExitStack() as repairs:
            began = time.time()
            for change in changes:
                repairs.enter_context(change.applied(cluster))
                cluster.commit()
            if not is_alert_raised(cluster.prometheus, changes, began, noticed_s):
                repairs.pop_all()
                destroy_and_count(cluster)
                expected = [change.alert for change in changes if change.alert]
                assert not expected, f"no row was lost, but {expected} was not raised"
                return
            if each_alert:
                for change in changes:
                    wait_for_alert_of(change, cluster.prometheus)
        cluster.wait_healthy(LONG_S)
        cluster.commit()
        cluster.prometheus.wait_silent(ENDED_S)
    except Exception as error:
        error.add_note(cluster.tail())
        raise


def is_alert_raised(
    prometheus: Prometheus, changes: Sequence[Change], began: float, noticed_s: float
) -> bool:
    """Wait for the consequences of changes."""
    courses = {change.course for change in changes}
    if Course.LASTS in courses:
        expected = {change.alert for change in changes}
        if wait_for_any(lambda: prometheus.raised() & expected, noticed_s):
            return True
        assert not (others := prometheus.raised()), f"{others} instead of {expected}"
        return False
    if Course.HEALS in courses:
        wait_for_any(lambda: prometheus.active(began) & UNTIL_HEALED, noticed_s)
    prometheus.wait_silent(CHECKED_S)
    if courses == {Course.HARMLESS}:
        assert not prometheus.fired(began), "a false alarm"
    return False


def wait_for_any(alerts: Callable[[], set[str]], timeout: float) -> set[str]:
    """Return the first alerts that appear, or none if the time limit passes first."""
    found = set[str]()
    with suppress(AssertionError):
        found = until("an alert", alerts, timeout=timeout, every=0.5)
    print("alerts:", ", ".join(sorted(found)) or "none")
    return found


def wait_for_alert_of(fault: Change, prometheus: Prometheus) -> None:
    until(
        f"{fault.name} raises {fault.alert}",
        lambda: fault.alert in prometheus.raised(),
        timeout=NOTICED_S,
        every=0.5,
    )


def adds_nothing(first: Change, second: Change) -> bool:
    """Return whether the pair would only repeat the test of its second change. Without targets,
    Prometheus sees no other change, and a cluster has a backup in any case."""
    follows_a_backup = first is catalogue.backup and second.course is Course.LASTS
    return follows_a_backup or second is catalogue.no_member_is_scraped


def draw_pairs() -> list[object]:
    """Return random pairs of changes, each in an order in which it can be made."""
    in_turn = sorted(CATALOGUE.values(), key=lambda change: (change.turn, change.name))
    possible = [
        (one, other)
        for one, other in itertools.combinations(in_turn, 2)
        if one.turn != other.turn or one.turn in (Turn.HARMLESS, Turn.ANY)
    ]
    drawn = random.Random(SEED).sample(possible, PAIRS + WIDER_PAIRS)
    return [
        pytest.param(
            pair,
            id="+".join(change.name for change in pair),
            marks=[] if number < PAIRS else [pytest.mark.exhaustive],
        )
        for number, pair in enumerate(drawn)
        if not adds_nothing(*pair)
    ]


def named(course: Course) -> list[str]:
    return [n for n, one in CATALOGUE.items() if one.course is course and one not in ROUTINE]


def lasting_faults() -> list[object]:
    """Return the groups and the other faults in the catalogue's order, and then, as wider cases,
    each fault of a group alone."""
    names = named(Course.LASTS)
    grouped = [name for group in UNRELATED for name in group]
    groups = [*UNRELATED, *((name,) for name in names if name not in grouped)]
    groups.sort(key=lambda group: max(map(names.index, group)))
    grouped.sort(key=names.index)
    return [
        *(pytest.param(group, id="+".join(group)) for group in groups),
        *(pytest.param((name,), id=name, marks=pytest.mark.exhaustive) for name in grouped),
    ]


@pytest.mark.parametrize("names", lasting_faults())
def test_a_lasting_fault(clusters: Clusters, names: tuple[str, ...]) -> None:
    faults = [CATALOGUE[name] for name in names]
    assert len({fault.alert for fault in faults}) == len(faults), "two faults share an alert"
    check_promise(clusters, *faults, each_alert=True)


@pytest.mark.parametrize("pair", draw_pairs())
def test_two_changes(clusters: Clusters, pair: tuple[Change, Change]) -> None:
    check_promise(clusters, *pair)


def test_routine_work_raises_no_warning(clusters: Clusters) -> None:
    check_promise(clusters, *ROUTINE)


def test_other_harmless_changes(clusters: Clusters) -> None:
    check_promise(clusters, *(CATALOGUE[name] for name in named(Course.HARMLESS)))


@pytest.mark.parametrize("name", named(Course.HEALS))
def test_a_fault_that_heals(clusters: Clusters, name: str) -> None:
    check_promise(clusters, CATALOGUE[name])


@pytest.mark.exhaustive
def test_without_its_alerts_a_fault_breaks_the_promise(clusters: Clusters) -> None:
    """This shows that the other tests can fail. It does not wait long for a removed alert."""
    about_a_pause = {"paused", "no_candidate", "host_critical"}
    clusters.suitable_for([]).prometheus.ignore(about_a_pause)
    with pytest.raises(BrokenPromise):
        check_promise(clusters, catalogue.pause_forgotten, noticed_s=CHECKED_S + STEADY_S)
