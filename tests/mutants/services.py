"""Lists the bugs that are injected into the checks of disks, the gate, the warmup and `doctor`."""

from tests.mutants.mutant import Mutant

DISKS = "tests/member/server/storage/test_vanished_disks.py::"
REDUNDANCY = "tests/operations/doctor/checks/test_redundancy.py::"
STORAGE = "tests/operations/doctor/checks/test_storage.py::"
GATE_HEALTH = "tests/entry/gate/test_gate_health.py::"
CHOICE = "tests/entry/gate/test_choice.py::"

SERVICE_MUTANTS: tuple[Mutant, ...] = (
    # The disks
    Mutant(
        name="standby without its tablespace taken for a primary",
        file="member/server/storage/inspection.py",
        old='is_primary = not exists(instance.data_dir / "standby.signal")',
        new='is_primary = exists(instance.data_dir / "standby.signal")',
        why="A standby that lacks changes may be promoted, and an intact primary is distrusted.",
        caught_by=DISKS + "test_only_a_standby_may_lack_changes_after_its_tablespace_was_away",
        says="the roles are confused",
    ),
    Mutant(
        name="vote without a tablespace",
        file="member/server/storage/monitor.py",
        old="if not (only_wal and self._fault",
        new="if not (self._fault",
        why="A standby that lacks a tablespace votes, and may be promoted.",
        caught_by=DISKS + "test_a_standby_does_not_vote_without_its_tablespace",
        says="DID NOT RAISE",
    ),
    # The gate
    Mutant(
        name="gate is healthy without reaching the primary",
        file="entry/gate/health.py",
        old="200 if address and address not in self._unreachable else 503",
        new="200 if address else 503",
        why="A load balancer keeps sending clients to a gate that cannot serve them.",
        caught_by=GATE_HEALTH + "test_a_gate_is_healthy_only_while_it_reaches_a_primary",
        says="healthy without its primary",
        breaks_safety=False,
    ),
    Mutant(
        name="gate keeps the routes of the cluster that it has left",
        file="entry/gate/cluster.py",
        old="self._feed.forget()",
        new="pass",
        why="Clients stay with the replaced cluster.",
        caught_by=CHOICE + "test_no_client_stays_with_the_cluster_that_a_gate_has_left",
        says="the old cluster",
        breaks_safety=False,
    ),
    # The warmup
    Mutant(
        name="warmup goes on beside a lagging replay",
        file="member/warmup/cache/service.py",
        old="_REPLAY_LAG = 64 << 20",
        new="_REPLAY_LAG = 64 << 30",
        why="The standby falls further behind, which delays its promotion.",
        caught_by="tests/member/warmup/cache/test_warmer.py::test_loading_waits_while_replay_lags_by_64_mb",
        says="replay does not go first",
        breaks_safety=False,
    ),
    # The findings of `doctor`
    Mutant(
        name="host is critical only if its loss does both harms",
        file="member/health/live.py",
        old="loss.stops_writes or (is_synchronous",
        new="loss.stops_writes and (is_synchronous",
        why="A host whose loss only stops writes, or only loses commits, is not reported.",
        caught_by=REDUNDANCY + "test_each_harm_alone_makes_a_host_critical",
        says="host_critical",
        breaks_safety=False,
    ),
    Mutant(
        name="one member without archiving counts as a cluster without an archive",
        file="operations/doctor/checks/storage.py",
        old="if off and len(off) == len(servers):",
        new="if off:",
        why="A failover to that member ends archiving, and only a note has said so.",
        caught_by=STORAGE + "test_archive_mode_that_is_off_on_some_members_is_a_warning",
        says="no_archive",
        breaks_safety=False,
    ),
)
