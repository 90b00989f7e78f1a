"""Tests how long a restart waits for a member, and what it does when that one stays away."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.ports.unchecked import Unchecked
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.doctor.probe_results import FailedLogin, Probes
from pgregent.operations.rolling import procedure, restart
from tests.operations.rolling.scripted import BEHIND, FOREVER, STARTING, STUCK, ScriptedCluster
from tests.rigs.api.statuses import changed_status

LOWERED = {"max_connections": ("200", "100")}
RAISED = {"max_wal_senders": ("10", "20")}
BLOCKED = {"condition": "commits_blocked", "code": "too_few", "reason": "", "remedy": ""}


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> ScriptedCluster:
    return ScriptedCluster(monkeypatch)


def failure(cluster: ScriptedCluster, names: str = "bca") -> Unavailable:
    with pytest.raises(Unavailable) as raised:
        cluster.restart(names)
    return raised.value


def test_a_healthy_cluster_is_restarted_without_a_warning(
    cluster: ScriptedCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster.restart("abc", terminate=True)
    printed = capsys.readouterr()
    assert (cluster.order, printed.err) == ("bca", "")
    assert [line[0] for line in printed.out.splitlines() if line[1] == ":"] == [*"bbccaa"]
    assert all(request.terminate and request.trial for _, request in cluster.requests)


def test_by_default_a_restart_ends_no_session_and_makes_no_trial(cluster: ScriptedCluster) -> None:
    restart.restart_member(cluster.target, "b", cluster.status("b"), 60)
    ((_, request),) = cluster.requests
    assert (request.terminate, request.trial) == (False, False)


@pytest.mark.parametrize(
    ("name", "changes"),
    [
        ("b", {"restarting": True, "processes": {"postmaster": 100}}),
        ("b", STARTING),
        ("a", {"serving": False}),
    ],
)
def test_a_members_restart_lasts_until_it_works(
    cluster: ScriptedCluster, name: str, changes: dict[str, Any]
) -> None:
    cluster.members[name].after = [(100, changes)]
    restart.restart_member(cluster.target, name, cluster.status(name), 600)
    assert cluster.now == 100


def test_a_standby_has_restarted_even_if_no_primary_serves(cluster: ScriptedCluster) -> None:
    cluster.members["b"].after = [(FOREVER, {"serving": False})]
    restart.restart_member(cluster.target, "b", cluster.status("b"), 600)
    assert cluster.now == 0


@pytest.mark.parametrize("postmaster", [None, 100])
@pytest.mark.parametrize("cause", [{"restart_failure": "no room"}, {"own": {"why": "no room"}}])
def test_a_restart_that_did_not_happen_is_a_failure(
    cluster: ScriptedCluster, postmaster: int | None, cause: dict[str, Any]
) -> None:
    cluster.members["b"].after = [(FOREVER, {"processes": {"postmaster": postmaster}, **cause})]
    assert "no room" in str(failure(cluster))
    assert cluster.order == "b"


def test_the_next_member_waits_until_the_last_one_has_caught_up(
    cluster: ScriptedCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    seconds = time_limit(procedure.RETURN_S) * 3
    cluster.members["b"].after = [(10, STUCK), (seconds, BEHIND)]
    cluster.restart()
    assert (cluster.order, cluster.seconds_between("b", "c")) == ("bca", seconds + 10)
    assert "b has not caught up" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("changes", "code", "limit"),
    [
        (STUCK, "not_streaming", procedure.RETURN_S),
        (BEHIND, "catching_up", procedure.CATCH_UP_S),
    ],
)
def test_a_standby_that_stays_away_stops_the_restart(
    cluster: ScriptedCluster, changes: dict[str, Any], code: str, limit: float
) -> None:
    cluster.members["b"].after = [(FOREVER, changes)]
    error = failure(cluster)
    assert (cluster.order, error.code, cluster.now) == ("b", code, time_limit(limit))
    assert "done: b;" in str(error) and "`pgregent restart c a`" in str(error)
    assert "not begun" not in str(error)


def test_only_the_missing_members_own_work_extends_the_wait(cluster: ScriptedCluster) -> None:
    working = {"work": {"replayed": 0, "under_way": True}}
    cluster.members["c"].before = working
    cluster.members["b"].after = [(1000, STUCK | working), (FOREVER, STUCK)]
    failure(cluster)
    assert cluster.now == pytest.approx(1000 + time_limit(procedure.RETURN_S), abs=10)


def test_the_last_standby_has_to_stream_but_not_to_catch_up(cluster: ScriptedCluster) -> None:
    cluster.members["b"].after = [(FOREVER, BEHIND)]
    cluster.restart("b")
    cluster.members["c"].after = [(FOREVER, STUCK)]
    error = failure(cluster, "c")
    assert "done: c;" in str(error) and "pgregent restart" not in str(error)


def test_nothing_begins_while_another_standby_is_broken(cluster: ScriptedCluster) -> None:
    cluster.members["c"].before = STUCK
    for names, is_filtered in (("ba", False), ("a", True)):
        with pytest.raises(Refused, match="not begun"):
            cluster.restart(names, is_filtered=is_filtered)
    assert cluster.order == ""
    cluster.restart("b")
    cluster.restart()
    assert cluster.order == "bcba", "a broken standby comes first"


def test_a_broken_member_waits_only_for_those_that_had_their_turn(cluster: ScriptedCluster) -> None:
    cluster.members["b"].before = cluster.members["c"].before = STUCK
    cluster.members["b"].after = [(50, STUCK)]
    cluster.restart()
    assert (cluster.order, cluster.seconds_between("b", "c")) == ("bca", 50)


def test_a_member_that_was_down_is_not_waited_for(cluster: ScriptedCluster) -> None:
    for down in (None, {"state": "stopped"}):
        cluster.members["c"].before = down
        cluster.restart("ba")
    assert cluster.order == "baba"


def test_the_only_working_standby_keeps_running_if_the_other_cannot_be_restarted(
    cluster: ScriptedCluster,
) -> None:
    cluster.members["c"].before = None
    failure(cluster)
    assert cluster.order == ""


def test_an_agent_that_cannot_probe_causes_a_warning(
    cluster: ScriptedCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster.members["c"].probes = Probes(unchecked=(Unchecked(what="starts", why="too old"),))
    cluster.restart()
    assert (cluster.order, "too old" in capsys.readouterr().err) == ("bca", True)


def test_a_restarted_primary_has_to_commit(cluster: ScriptedCluster) -> None:
    blocked = {"verdict": BLOCKED}
    for member in cluster.members.values():
        member.before = blocked
        member.after = [(FOREVER, blocked)]
    cluster.restart("b")
    assert failure(cluster, "a").code == "too_few"


def test_only_a_primarys_restart_answers_for_the_other_members(cluster: ScriptedCluster) -> None:
    cluster.members["c"].restarted_at = 0
    cluster.members["c"].after = [(5, {}), (FOREVER, STUCK)]
    cluster.restart("b")
    cluster.members["c"].restarted_at = cluster.now
    assert failure(cluster, "a").code == "not_streaming"


def test_a_host_that_is_lost_meanwhile_fails_only_its_own_restart(
    cluster: ScriptedCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster.members["c"].restarted_at = 0
    cluster.members["c"].after = [(5, {}), (FOREVER, None)]
    cluster.restart("a")
    assert "agent of c" in capsys.readouterr().err
    cluster.members["b"].after = [(5, STUCK), (FOREVER, None)]
    assert failure(cluster, "b").code == "no_answer"


def test_a_failover_during_the_restart_is_reported(
    cluster: ScriptedCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster.successor = "c"
    cluster.restart()
    assert "c has taken over" in capsys.readouterr().err


def test_a_delayed_standby_only_causes_a_warning(
    cluster: ScriptedCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    delayed = cluster.members["b"]
    delayed.tags = cluster.members["c"].tags = {"nofailover": True}
    delayed.after = [(FOREVER, STUCK | {"work": {"replayed": 0x100, "under_way": False}})]
    cluster.members["c"].before = STUCK
    cluster.restart("ba")
    (warning,) = capsys.readouterr().err.splitlines()
    assert (cluster.order, warning.split()[1]) == ("ba", "b")


def test_the_probes_can_refuse_unless_they_are_not_wanted_or_possible(
    cluster: ScriptedCluster,
) -> None:
    cluster.members["c"].probes = Probes(start_error="bad value")
    with pytest.raises(Refused) as raised:
        cluster.restart()
    assert (cluster.order, raised.value.code) == ("", "would_not_start")
    cluster.restart(trial=False)
    cluster.target = replace(cluster.target, has_secret=False)
    cluster.restart()
    assert cluster.order == "bcabca"


@pytest.mark.parametrize(
    ("to", "names", "switches_over", "is_refused"),
    [
        ("a", "b", False, True),
        ("c", "ba", False, False),
        ("c", "b", True, False),
        ("c", "ba", True, True),
    ],
)
def test_a_failed_login_refuses_only_a_change_that_needs_it(
    cluster: ScriptedCluster, to: str, names: str, switches_over: bool, is_refused: bool
) -> None:
    login = FailedLogin(member=to, role="replication", user="standby", error="expired")
    cluster.members["b"].before = {"own": {"upstream": "a"}}
    cluster.members["b"].probes = Probes(failed_logins=(login,))
    change = procedure.RollingChange(
        name="update", apply=lambda *_: True, how_to_continue=str, switches_over=switches_over
    )
    code = ""
    try:
        procedure.roll(lambda: cluster.target, change, names)
    except Refused as refused:
        code = refused.code
    assert code == ("login_failed" if is_refused else "")


def test_a_standby_that_lowers_a_limit_has_its_turn_after_the_primary(
    cluster: ScriptedCluster,
) -> None:
    cluster.members["a"].pending = cluster.members["b"].pending = LOWERED
    cluster.members["c"].pending = LOWERED | RAISED
    cluster.restart()
    assert cluster.order == "cabc"


@pytest.mark.parametrize("values", [("10", "10"), ("10", "20"), ("10", "1k")])
def test_a_limit_that_is_not_lowered_keeps_the_order(
    cluster: ScriptedCluster, values: tuple[str, str]
) -> None:
    cluster.members["b"].pending = {"max_wal_senders": values, "shared_buffers": ("9", "1")}
    cluster.restart()
    assert cluster.order == "bca"


def test_a_standby_that_reads_the_archive_lowers_its_limit_last(
    cluster: ScriptedCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    reader = cluster.members["b"]
    reader.tags = {"nostream": True}
    reader.restarted_at = 0
    reader.after = [
        (40, {"own": {"state": "running", "replay_lsn": "0/400", "replay_lag": 0x100}}),
        (40, {"own": {"state": "running", "replay_lsn": "0/4FF", "replay_lag": 0x200}}),
        (FOREVER, {"own": {"state": "running", "replay_lag": 0x300}}),
    ]
    reader.pending = cluster.members["c"].pending = LOWERED
    cluster.restart()
    assert (cluster.order, reader.restarted_at) == ("acb", 80)
    assert "pg_switch_wal" in capsys.readouterr().out


@pytest.mark.parametrize(
    "unknown", [{"serving": False}, {"own": {"replay_lsn": None}}, {"own": {"replay_lag": None}}]
)
def test_a_standby_lowers_its_limit_only_after_it_has_replayed_the_primarys_start(
    cluster: ScriptedCluster, unknown: dict[str, Any], capsys: pytest.CaptureFixture[str]
) -> None:
    standby = cluster.members["b"]
    standby.restarted_at = 0
    standby.after = [(60, unknown)]
    standby.pending = LOWERED
    cluster.restart("ba")
    assert (cluster.order, standby.restarted_at) == ("ab", 60)
    printed = capsys.readouterr().out
    assert "replayed" in printed and "pg_switch_wal" not in printed


def test_after_a_failover_no_standby_waits_for_the_former_primarys_start(
    cluster: ScriptedCluster,
) -> None:
    cluster.successor = "c"
    cluster.members["b"].before = {"own": {"replay_lag": None}}
    cluster.members["b"].pending = LOWERED
    cluster.restart()
    assert cluster.order == "cab"


@pytest.mark.parametrize(("left", "needs_primary"), [(LOWERED, True), (RAISED, False)])
def test_a_parameter_that_is_still_pending_is_reported(
    cluster: ScriptedCluster,
    capsys: pytest.CaptureFixture[str],
    left: dict[str, tuple[str, str]],
    needs_primary: bool,
) -> None:
    cluster.members["b"].pending = left
    cluster.members["b"].after = [(FOREVER, {"pending_restart": left, "dcs": {"ok": False}})]
    cluster.restart("b")
    warning = capsys.readouterr().err
    assert (min(left) in warning, "restart the primary" in warning) == (True, needs_primary)


def test_the_agents_answer_about_pending_parameters_beats_its_status(
    cluster: ScriptedCluster,
) -> None:
    def pending(*, needed: bool = True, **changes: Any) -> restart.Pending:
        status = replace(changed_status(cluster.status("b"), **changes), pending_restart=RAISED)
        return restart.fetch_pending_restart(cluster.target, "b", status, needed)

    cluster.members["b"].pending = LOWERED
    assert pending() == LOWERED
    assert pending(state="stopped") == pending(dcs={"ok": False}) == RAISED
    assert restart.fetch_pending_restart(cluster.target, "b", None, True) == {}
    cluster.members["b"].pending = None
    assert pending(needed=False) == RAISED
    with pytest.raises(Unavailable):
        pending()
