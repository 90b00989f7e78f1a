"""Which notices of a promoted standby cluster count."""

from dataclasses import replace

import pytest

from pgregent.core.replacement import (
    after_notice,
    announcement,
    bars_archiving,
    demote_command,
    in_force,
)
from pgregent.core.types.register import REHEARSAL, REPLACEMENT, Promotion, Register
from pgregent.core.types.replacement import Replacement
from tests.rigs.api.members import N1, N2, PRIMARY, REGISTER, SYSTEM_ID, record

PROMOTION = Promotion(kind=REPLACEMENT, system_id=SYSTEM_ID, parent=3, term=28)
SUCCESSOR = replace(REGISTER, term=28, promotion=PROMOTION)
DEMOTED = replace(REGISTER, seq=9, term=0, is_standby_cluster=True, last_term=28)


def notice_of(register: Register, *hosts: str, slot: str = "") -> Replacement:
    members = [replace(record(N1, PRIMARY), host=host) for host in hosts or ("b1",)]
    notice = announcement(register, members, slot)
    assert notice is not None
    return notice


def is_replaced(register: Register, *notices: Replacement) -> bool:
    known = None
    for notice in notices:
        known = after_notice(known, notice, register)
    assert bars_archiving(known, register) == bool(in_force(known, register))
    return bool(in_force(known, register))


def test_only_a_replacement_counts() -> None:
    assert is_replaced(REGISTER, notice_of(SUCCESSOR))
    rehearsal = replace(SUCCESSOR, promotion=replace(PROMOTION, kind=REHEARSAL))
    assert not is_replaced(REGISTER, notice_of(rehearsal))
    undeclared = replace(SUCCESSOR, promotion=replace(PROMOTION, kind=""))
    assert announcement(undeclared, [record(N2, PRIMARY)], "") is None


@pytest.mark.parametrize(
    "other",
    [
        pytest.param(replace(REGISTER, system_id="1"), id="other data"),
        pytest.param(replace(REGISTER, term=85), id="a copy of the successor"),
        pytest.param(SUCCESSOR, id="the successor"),
        pytest.param(replace(REGISTER, promotion=replace(PROMOTION, term=4)), id="promoted since"),
        pytest.param(DEMOTED, id="demoted before"),
    ],
)
def test_a_notice_concerns_no_other_cluster(other: Register) -> None:
    assert not is_replaced(other, notice_of(SUCCESSOR))


def test_only_the_successor_withdraws_its_notice_and_a_replay_does_not_renew_it() -> None:
    notice = notice_of(SUCCESSOR)
    rehearsal = replace(SUCCESSOR, seq=8, promotion=replace(PROMOTION, kind=REHEARSAL))
    for later in (rehearsal, DEMOTED):
        assert not is_replaced(REGISTER, notice, notice_of(later), notice)
        assert is_replaced(REGISTER, notice, notice_of(later, "c1"))
    assert is_replaced(REGISTER, notice, notice_of(rehearsal), notice_of(replace(SUCCESSOR, seq=9)))


def test_a_successor_that_follows_a_third_cluster_withdraws_nothing() -> None:
    elsewhere = replace(notice_of(DEMOTED), parent=53)
    assert is_replaced(REGISTER, notice_of(SUCCESSOR), elsewhere)


def test_a_demoted_cluster_reports_nothing_but_archives_none_of_its_old_wal() -> None:
    notice = notice_of(SUCCESSOR)
    assert in_force(notice, DEMOTED) is None and bars_archiving(notice, DEMOTED)


def test_the_command_names_all_hosts_and_the_slot() -> None:
    notice = notice_of(SUCCESSOR, "b2", "b1", slot="site")
    assert demote_command(notice).endswith("demote-cluster --host b1,b2 --primary-slot-name site")
    on_one_host = replace(notice, servers=(("b", "1"), ("b", "2")), slot="")
    assert demote_command(on_one_host).endswith("--host b,b --port 1,2")
