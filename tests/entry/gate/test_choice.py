"""Which cluster a gate follows in the cases that the model of two sites leaves out."""

import json
from dataclasses import replace

import pytest

from pgregent.core.codec import decode, encode
from pgregent.core.routing.route_reports import RouteReport
from pgregent.core.routing.routes import Routes
from pgregent.core.types.register import REHEARSAL, REPLACEMENT, Promotion, Restore
from pgregent.entry.gate.cluster import FollowedCluster, Memory
from pgregent.entry.gate.clusters import is_of_cluster
from pgregent.entry.gate.state_file import StateFile
from pgregent.entry.route_feed import RouteFeed
from pgregent.entry.route_table import Port
from tests.entry.gate.sites import Gate, promoted, report, standby

FIRST, SECOND = report("a1"), promoted("b1", REPLACEMENT)
UNRELATED = report("c1", system_id="2")


def restored(name: str, *, term: int, old_system_id: str) -> RouteReport:
    member = report(name).member.incarnation
    restore = Restore(
        id=1,
        member=member,
        term=term,
        at=0,
        old_primary=member,
        old_system_id=old_system_id,
        old_until=0,
    )
    return report(name, seq=5, term=term, restore=restore)


def test_a_gate_that_starts_waits_for_each_given_agent() -> None:
    gate = Gate("a1 b1")
    gate.cluster.receive("a1", FIRST)
    assert gate.table.routes.primary is None
    gate.cluster.lose("b1")
    assert gate.table.routes.primary == ("a1", 5432)


def test_clients_are_told_why_they_get_no_server() -> None:
    for second in (promoted("b1", ""), UNRELATED):
        gate = Gate("a1 b1")
        assert not gate.hears(FIRST, at={"b1": second})
        assert "a1:5432" in gate.table.routes.reason
        assert f"{second.member.host}:5432" in gate.table.routes.reason
    gate = Gate("a1 b1")
    gate.hears(FIRST, SECOND)
    gate = gate.restarted()
    assert not gate.hears(FIRST) and "replaced" in gate.table.routes.reason


def test_the_restart_of_an_agent_does_not_settle_a_rivalry() -> None:
    gate = Gate("a1 b1")
    gate.hears(FIRST, promoted("b1", ""))
    gate.cluster.lose("a1")
    assert gate.table.routes.primary is None


def test_a_primary_that_responds_keeps_its_clients_while_its_agents_are_away() -> None:
    rival = promoted("b1", "")
    gate = Gate("a1 b1")
    gate.hears(FIRST)
    gate = Gate("a1 b1", gate.cluster.memory, gate.table.routes)
    gate.cluster.lose("a1")
    gate.cluster.receive("b1", rival)
    assert gate.table.routes.primary == ("a1", 5432)
    assert gate.hears(rival) == "b1"
    assert not gate.hears(FIRST), "a short outage has moved the gate back"


@pytest.mark.parametrize(
    ("first", "is_replaced"),
    [
        pytest.param(report("a1", seq=9, term=40), True, id="after failovers"),
        pytest.param(restored("a1", term=40, old_system_id="1"), True, id="restored in place"),
        pytest.param(
            replace(report("a1", system_id="9"), former_system_id="1"), True, id="upgraded"
        ),
        pytest.param(restored("a1", term=40, old_system_id="8"), False, id="recovered later"),
        pytest.param(promoted("a1", ""), False, id="another standby cluster"),
    ],
)
def test_a_replacement_covers_the_upstream_whatever_becomes_of_it(
    first: RouteReport, is_replaced: bool
) -> None:
    assert Gate("a1 b1").hears(first, SECOND) == ("b1" if is_replaced else "")


def test_a_replacement_ends_when_the_successors_agents_are_no_longer_given() -> None:
    def gate_with(given: str, scopes: str = "") -> Gate:
        return Gate(given, StateFile(None, given.split(), scopes.split(), content).memory)

    gate = Gate("a1 b1 b2")
    gate.hears(FIRST, replace(SECOND, scope="second"))
    state = StateFile(None, ["a1", "b1", "b2"], ())
    state.update(gate.cluster.memory)
    content = state.content()
    assert not gate_with("a1 b1 added").hears(FIRST)
    assert gate_with("a1 b2").hears(FIRST) == "a1"
    assert gate_with("a1 b1", "main").hears(FIRST) == "a1"
    assert decode(RouteReport, content, "").scope == "second", "release 0.6 reads the file"


def test_a_member_that_has_missed_the_promotion_does_not_end_the_replacement() -> None:
    gate = Gate("a1 b1 b2")
    gate.hears(FIRST, SECOND)
    gate = gate.restarted()
    assert not gate.hears(FIRST, report("b2", "b1", term=0))
    assert gate.hears(FIRST, standby("b1")) == "a1", "both sites have returned to snapshots"


def test_a_successor_is_found_through_a_member_that_was_not_given() -> None:
    gate = Gate("a1 b1")
    gate.hears(FIRST, standby("b1"))
    assert gate.hears(promoted("b2", REPLACEMENT)) == "b2"
    assert not Gate("a1").hears(UNRELATED), "nothing leads to that agent"


@pytest.mark.parametrize("restarts", [False, True])
def test_a_cluster_may_return_to_snapshots(restarts: bool) -> None:
    gate = Gate("a1 a2")
    assert gate.hears(report("a1", "a2", seq=9, term=2), report("a2", seq=9, term=2)) == "a2"
    gate = gate.restarted() if restarts else gate
    assert gate.hears(FIRST) == ("a1" if restarts else "")
    assert gate.hears(FIRST, report("a2", "a1")) == "a1"


def test_a_standby_that_leaves_with_the_newest_register_closes_no_session() -> None:
    gate = Gate("a1 a2")
    gate.hears(FIRST, report("a2", "a1", seq=2))
    changes = []
    gate.feed._set_routes = changes.append
    gate.cluster.lose("a2")
    assert {routes.primary for routes in changes} == {("a1", 5432)}


def test_a_name_that_has_moved_outweighs_the_file_but_ends_no_session() -> None:
    gate = Gate("db")
    assert gate.hears(at={"db": FIRST}) == "a1"
    assert gate.hears(FIRST, at={"db": UNRELATED}) == "a1"
    assert gate.cluster.rival_primaries == ["a1:5432", "c1:5432"]
    assert gate.restarted().hears(FIRST, at={"db": UNRELATED}) == "c1"


def test_one_reused_address_does_not_get_the_writers_of_a_silent_cluster() -> None:
    gate = Gate("a1 a2 a3 a4")
    gate.hears(FIRST, *(report(name, "a1") for name in ("a2", "a3", "a4")))
    assert not gate.hears(at=dict.fromkeys(("a1", "a2"), UNRELATED))
    assert gate.hears(at=dict.fromkeys(("a1", "a2", "a3"), UNRELATED)) == "c1"


def test_a_gate_that_was_given_only_a_rehearsal_serves_it() -> None:
    rehearsal = replace(promoted("b1", REHEARSAL), api_urls={"b2": "b2/patroni"})
    assert Gate("b1 b2").hears(rehearsal) == "b1"
    assert not Gate("b1 b2 a1").hears(rehearsal)


def test_readers_go_to_a_standby_cluster_only_without_a_better_one() -> None:
    gate = Gate("a1 b1")
    gate.hears(standby("b1"))
    assert gate.table.pick(Port.RO, 0) == ("b1", 5432)
    gate.hears(FIRST, standby("b1"))
    assert gate.table.pick(Port.RO, 0) == ("a1", 5432)
    gate.hears(standby("a1", seq=2), standby("b1"))
    assert gate.table.pick(Port.RO, 0) == ("a1", 5432), "a demotion ends no reader's session"


def test_no_client_stays_with_the_cluster_that_a_gate_has_left() -> None:
    gate = Gate("a1 a2 b1")
    gate.hears(FIRST, report("a2", "a1"))
    assert gate.table.pick(Port.RO, 0) == ("a2", 5432)
    # Each cluster numbers its registers by itself, so the successor's may have a lower number.
    assert gate.hears(report("a2", "a1", seq=99, term=0), SECOND) == "b1", "the old cluster"
    assert gate.table.pick(Port.RO, 0) == ("b1", 5432), "the old cluster"
    assert not gate.table.may_stay(Port.RO, ("a2", 5432), 1)


def test_a_remembered_address_gets_no_clients_once_another_cluster_has_it() -> None:
    gate = Gate("a1")
    gate.hears(FIRST)
    gate = Gate("a1", gate.cluster.memory, gate.table.routes)
    gate.cluster.decide()
    gate.cluster.check_address(FIRST)
    assert gate.table.routes.primary == ("a1", 5432)
    gate.cluster.check_address(replace(UNRELATED, member=replace(UNRELATED.member, host="a1")))
    assert gate.table.routes.primary is None


def test_the_file_of_release_5_names_its_cluster_unless_an_agent_was_removed() -> None:
    content = json.dumps(json.loads(encode(FIRST)) | {"given": ["a1", "b1"], "strangers": ["b1"]})
    memory = StateFile(None, ["a1", "b1", "added"], (), content.encode()).memory
    assert memory.is_following and [one.report for one in memory.clusters] == [FIRST]
    assert not StateFile(None, ["b1"], (), content.encode()).memory.clusters


def test_an_outage_of_the_replacement_sends_no_writer_to_a_copy() -> None:
    gate = Gate("a1 b1")
    gate.hears(FIRST, SECOND)
    for term in (13, 50):
        copy = {"a1": restored("c1", term=term, old_system_id="8")}
        assert gate.hears(SECOND, at=copy) == "b1"
        assert not gate.hears(at=copy)
    assert not gate.restarted().hears(at={"a1": restored("d1", term=13, old_system_id="8")})


def test_members_that_seemed_to_be_two_clusters_become_one() -> None:
    gate = Gate("b1 b2")
    gate.hears(standby("b1"), replace(standby("b2"), identities=("b2",)))
    known = {"identities": ("b1", "b2")}
    reports = (report("b1", seq=2, term=26), report("b2", "b1", seq=2, term=26))
    assert gate.hears(*(replace(one, **known) for one in reports)) == "b1"


def test_a_drill_moves_a_gate_only_after_a_break() -> None:
    def in_drill() -> Gate:
        gate = Gate("a1 b1")
        gate.hears(FIRST, standby("b1"))
        gate.cluster.primary_responds = False  # The agent's word counts for more than a probe.
        assert gate.hears(FIRST, SECOND) == "a1"
        return gate

    stopped = replace(FIRST, member=replace(FIRST.member, serving=False))
    assert in_drill().hears(stopped, SECOND) == "b1"
    assert in_drill().hears(SECOND) == "b1"
    assert in_drill().restarted().hears(FIRST, SECOND) == "b1"


def test_a_gate_that_may_have_missed_a_break_follows_the_replacement() -> None:
    gate = Gate("a1 b1")
    gate.hears(FIRST)
    assert gate.hears(FIRST, SECOND) == "b1", "it has never seen the standby cluster"
    gate = Gate("a1 b1")
    gate.hears(FIRST, standby("b1"))
    gate.hears(replace(FIRST, member=replace(FIRST.member, serving=False)))
    assert gate.hears(FIRST) == "a1"
    assert gate.hears(FIRST, SECOND) == "b1"


def test_a_second_promotion_ends_a_drill_that_the_gate_has_not_seen_begin() -> None:
    gate = Gate("a1 b1 c1")
    gate.hears(FIRST, standby("b1"))
    assert gate.hears(FIRST, SECOND) == "a1"
    assert gate.hears(FIRST, SECOND, promoted("c1", REPLACEMENT, parent=26, term=51)) == "c1"


def test_a_promotion_replaces_no_unrelated_cluster() -> None:
    assert not Gate("b1 c1").hears(SECOND, UNRELATED)


def test_the_first_site_can_take_over_again_before_the_second_is_demoted() -> None:
    assert Gate("a1 b1").hears(promoted("a1", REPLACEMENT, parent=26, term=51), SECOND) == "a1"


def test_a_demotion_ends_a_replacement_whatever_the_register_still_says() -> None:
    demoted = report("b1", seq=3, term=0, promotion=SECOND.register.promotion)
    assert Gate("a1 b1").hears(FIRST, demoted) == "a1"


def test_a_return_to_snapshots_undoes_a_promotion() -> None:
    gate = Gate("a1 b1")
    assert gate.hears(promoted("a1", REPLACEMENT, parent=26, term=51, seq=9)) == "a1"
    assert gate.hears(FIRST, standby("b1")) == "a1"
    assert gate.hears(SECOND) == "b1"
    assert gate.restarted().hears(FIRST, SECOND) == "b1", "writers on the replaced cluster"


def test_a_rehearsal_takes_neither_the_writers_nor_the_readers() -> None:
    gate = Gate("a1 b1")
    gate.hears(standby("b1"))
    assert not gate.hears(promoted("b1", REHEARSAL))
    assert "rehearsal" in gate.table.routes.reason
    assert gate.table.pick(Port.RO, 0) is None


def test_a_rehearsal_that_begins_during_the_gates_restart_gets_no_writers() -> None:
    gate = Gate("a1 b1")
    gate.hears(standby("b1"))
    gate = Gate("a1 b1", gate.cluster.memory, gate.table.routes)
    gate.cluster.receive("b1", standby("b1"))
    assert gate.table.pick(Port.RO, 0) == ("b1", 5432)
    gate.cluster.receive("b1", promoted("b1", REHEARSAL))
    assert gate.table.routes.primary is None, "a1 has neither answered nor failed yet"


def test_a_standby_cluster_that_prepares_a_rehearsal_keeps_its_readers() -> None:
    gate = Gate("a1 b1 c1")
    gate.hears(standby("b1"))
    gate.hears(report("b1", seq=2, term=0, promotion=Promotion(kind=REHEARSAL)), standby("c1"))
    assert gate.table.pick(Port.RO, 0) == ("b1", 5432)


def test_a_standby_cluster_does_not_hide_why_writers_are_refused() -> None:
    gate = Gate("a1 b1 c1")
    gate.hears(promoted("b1", REHEARSAL), standby("c1"))
    assert "rehearsal" in gate.table.routes.reason


@pytest.mark.parametrize(
    ("silent", "writers"),
    [
        pytest.param(UNRELATED, "", id="unrelated"),
        pytest.param(report("c1", term=0, system_id="2"), "a1", id="a standby cluster"),
        pytest.param(
            report("c1", system_id="2", promotion=Promotion(kind=REHEARSAL)), "a1", id="a rehearsal"
        ),
        pytest.param(promoted("c1", ""), "a1", id="a copy that replaces nobody"),
    ],
)
def test_which_silent_cluster_a_gate_that_starts_waits_for(
    silent: RouteReport, writers: str
) -> None:
    gate = Gate("a1 c1")
    gate.hears(FIRST, silent)
    assert gate.restarted().hears(FIRST) == writers


def test_a_gate_does_not_wait_for_a_cluster_that_was_replaced() -> None:
    gate = Gate("a1 b1")
    gate.hears(FIRST)
    assert gate.hears(promoted("b1", REPLACEMENT, term=1)) == "b1"


def test_a_copy_on_the_same_timeline_does_not_continue_a_silent_cluster() -> None:
    gate = Gate("a1 b1")
    gate.hears(FIRST)
    assert not gate.hears(report("b1"))


def test_a_gate_leaves_a_replaced_cluster_even_if_the_successor_is_down() -> None:
    gate = Gate("a1 a2 b1")
    gate.hears(FIRST, report("a2", "a1"), standby("b1"))
    assert gate.hears(FIRST, report("a2", "a1"), SECOND) == "a1"
    gate.hears(FIRST, report("a2", "a1"))
    gate.hears()
    assert gate.table.pick(Port.RO, 0) is None
    assert not gate.hears(FIRST)


def test_a_cluster_that_has_lost_its_name_decides_nothing_any_more() -> None:
    gate = Gate("db")
    gate.hears(at={"db": SECOND})
    gate.hears(SECOND, at={"db": FIRST})
    assert gate.hears(at={"db": FIRST}) == "a1"
    assert [one.given for one in gate.cluster.memory.clusters] == [("db",)]


def test_a_cluster_that_answers_keeps_its_claim_with_a_single_address() -> None:
    gate = Gate("a1 a2 a3")
    gate.hears(FIRST, report("a2", "a1"), report("a3", "a1"))
    assert not gate.restarted().hears(FIRST, at=dict.fromkeys(("a2", "a3"), UNRELATED))


def test_the_primary_is_reached_through_a_standbys_report() -> None:
    gate = Gate("a2 c1")
    relayed = replace(report("a2", "a1"), primary=FIRST.member)
    gate.hears(relayed)
    assert gate.table.routes.primary == ("a1", 5432)
    assert not gate.cluster.rival_primaries
    gate.cluster.receive("c1", UNRELATED)
    assert gate.cluster.rival_primaries == ["a1:5432", "c1:5432"]


def test_the_primarys_own_word_outweighs_a_standbys_report() -> None:
    gate = Gate("a1 a2")
    gate.hears(FIRST)
    gate.cluster.receive("a1", replace(FIRST, member=replace(FIRST.member, serving=False)))
    gate.cluster.receive("a2", replace(report("a2", "a1"), primary=FIRST.member))
    assert gate.table.routes.primary is None


def test_a_standby_cluster_is_no_rival() -> None:
    gate = Gate("a1 b1")
    gate.hears(FIRST, standby("b1"))
    assert not gate.cluster.rival_primaries


def test_a_gate_that_continues_does_not_return_to_a_deposed_primary() -> None:
    gate = Gate("a1 a2")
    gate.hears(report("a2", seq=9, term=2))
    gate = Gate("a1 a2", gate.cluster.memory, gate.table.routes)
    assert not gate.hears(FIRST)


def test_a_gate_that_starts_believes_the_file_only_until_it_hears_the_cluster() -> None:
    gate = Gate("a1 a2 a3")
    gate.hears(FIRST)
    gate = gate.restarted()
    gate.hears(report("a3", "a2", seq=9, term=2))
    assert not gate.hears(FIRST), "a deposed primary has got writers"


def test_members_are_removed_only_by_the_newest_register() -> None:
    def members() -> set[str]:
        assert gate.cluster.known is not None
        return set(gate.cluster.known.api_urls)

    gate = Gate("a1 a2")
    behind = replace(report("a2", "a1"), api_urls={"a1": "", "gone": ""})
    gate.hears(replace(report("a1", seq=2), api_urls={"a1": "", "a2": ""}), behind)
    assert members() == {"a1", "a2"}
    gate.hears(replace(behind, api_urls={"added": ""}))
    assert members() >= {"a1", "a2", "added"}


def test_what_makes_two_reports_those_of_one_cluster() -> None:
    leader_changed = replace(standby("b2"), identities=("b1", "b2"))
    assert is_of_cluster(leader_changed, standby("b1"))
    assert is_of_cluster(leader_changed, report("b1"))
    assert is_of_cluster(report("b1"), leader_changed)
    assert not is_of_cluster(replace(FIRST, scope="other"), FIRST)
    assert not is_of_cluster(replace(UNRELATED, identities=FIRST.identities), FIRST)


def test_a_cluster_at_an_address_that_was_not_given_is_no_rival() -> None:
    gate = Gate("a1")
    assert gate.hears(FIRST, UNRELATED) == "a1"
    assert not gate.cluster.rival_primaries


def test_a_cluster_whose_name_has_moved_gets_no_clients_back() -> None:
    for demoted in (False, True):
        gate = Gate("db")
        gate.hears(at={"db": FIRST})
        gate.hears(FIRST, at={"db": standby("b1")})
        gate.hears(*([standby("a1", seq=2)] if demoted else []), at={"db": standby("b1")})
        assert gate.table.pick(Port.RO, 0) == ("b1", 5432)


def test_the_file_is_written_only_for_a_change() -> None:
    saved: list[Memory] = []
    cluster = FollowedCluster(["a1"], RouteFeed(lambda _: None), on_change=saved.append)
    for one in (FIRST, FIRST, report("a1", seq=2)):
        cluster.receive("a1", one)
        cluster.decide()
    assert [[one.report.register.seq for one in memory.clusters] for memory in saved] == [[1], [2]]


def test_a_gate_that_has_not_chosen_yet_checks_addresses_too() -> None:
    gate = Gate("a1", routes=Routes(primary=("a1", 5432), term=1, silent=(("a1", 5432),)))
    gate.cluster.check_address(FIRST)
    assert gate.table.routes.primary is None


def test_the_reason_for_a_refusal_goes_when_a_cluster_is_chosen() -> None:
    gate = Gate("a1 c1")
    gate.hears(FIRST, UNRELATED)
    assert "c1" in gate.cluster.why_none
    assert gate.hears(FIRST, report("c1", seq=2, term=0)) == "a1"
    assert not gate.cluster.why_none


def test_a_silent_standby_cluster_does_not_hide_a_silent_rival() -> None:
    gate = Gate("a1 b1 c1")
    gate.hears(FIRST, standby("b1"), UNRELATED)
    assert not gate.restarted().hears(FIRST)


def test_a_primary_is_named_by_its_own_address_or_not_by_any() -> None:
    gate = Gate("a2 c1")
    gate.hears(report("a2", "a1"), UNRELATED)
    assert gate.cluster.rival_primaries == ["a1", "c1:5432"]
