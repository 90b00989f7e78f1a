"""Which changes of collations an upgrade asks about, and which statements it prints."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.errors import Refused
from pgregent.operations.upgrade.check import sort_orders
from pgregent.operations.upgrade.check.report import Report, SortOrders
from pgregent.operations.upgrade.client import checks
from pgregent.operations.upgrade.client.sort_orders import describe, script, unrepaired
from pgregent.operations.upgrade.policy import COLLATION_CHANGE
from pgregent.postgres.collations.model import (
    BUILTIN,
    ICU,
    LIBC,
    Affected,
    Collation,
    Definition,
    Objects,
    Tried,
)
from tests.operations.upgrade.check.examples import expect

KEY = Collation(
    database="shop",
    name="english",
    definition=Definition(provider=ICU, locale="en"),
    recorded="1",
    actual="1",
    indexes=Objects(count=2, names=("first", "second")),
)
RANGED = Objects(count=1, names=("ranged",))
DEFAULT_OF_14 = replace(KEY, name="", stand_in="en_US")


def judge(*collations: Collation, new: str = "2", **options: bool) -> SortOrders:
    tried = {one.definition: Tried(version=new) for one in collations}
    return sort_orders.judge(collations, tried, **{"is_major": True, "is_standby": False} | options)


@pytest.mark.parametrize(
    ("changed", "new", "options", "asks"),
    [
        ({}, "1", {}, False),
        ({}, "2", {}, True),
        ({}, "", {}, True),
        ({}, "2", {"is_major": False, "is_standby": True}, True),
        ({"indexes": Objects()}, "2", {}, False),
        ({"indexes": Objects(), "partitioned": RANGED}, "2", {}, True),
        ({"definition": Definition(provider=LIBC, locale="C.UTF-8")}, "2", {}, False),
        ({"definition": Definition(provider=LIBC, locale="POSIX")}, "2", {}, False),
        ({"definition": Definition(provider=LIBC, locale="cs_CZ.UTF-8")}, "2", {}, True),
        ({"definition": Definition(provider=BUILTIN, locale="C")}, "2", {}, False),
        ({"recorded": "", "actual": ""}, "2", {}, True),
        ({"recorded": "", "actual": "", "is_unknown": True}, "2", {}, False),
        # The libraries have changed earlier, and pg_upgrade would erase the evidence.
        ({"actual": "2"}, "2", {}, True),
        ({"actual": "2"}, "2", {"is_major": False}, False),
        # Only a primary has written with the libraries that are given up.
        ({"actual": "2"}, "1", {"is_major": False}, True),
        ({"actual": "2"}, "1", {"is_major": False, "is_standby": True}, False),
    ],
)
def test_the_operator_is_asked_only_if_stored_data_may_get_another_order(
    changed: dict[str, Any], new: str, options: dict[str, bool], asks: bool
) -> None:
    found = judge(replace(KEY, **changed), new=new, **options)
    assert bool(found.question) == bool(describe(found.changed)) == asks


def statements(*collations: Collation, is_recorded: bool = True, **options: Any) -> list[str]:
    return script(judge(*collations, **options).changed, is_recorded=is_recorded)[2:]


def test_each_index_is_rebuilt_once_before_the_versions_are_recorded() -> None:
    unindexed = replace(KEY, name="", indexes=Objects())
    assert statements(KEY, replace(KEY, name="other"), unindexed) == [
        "REINDEX INDEX first;",
        "REINDEX INDEX second;",
        "ALTER COLLATION english REFRESH VERSION;",
        "ALTER COLLATION other REFRESH VERSION;",
        'ALTER DATABASE "shop" REFRESH COLLATION VERSION;',
    ]
    assert not judge(unindexed, new="1").changed
    assert not judge(replace(unindexed, recorded="")).changed


def test_no_version_is_recorded_that_would_fail_or_hide_misplaced_rows() -> None:
    assert "REFRESH" not in statements(KEY, new="")[-1]
    assert "REFRESH" not in statements(replace(KEY, recorded=""))[-1]
    assert statements(replace(KEY, partitioned=RANGED))[-1].startswith("--")


def test_postgresql_14_refreshes_the_collation_that_stands_in_for_its_default() -> None:
    assert statements(DEFAULT_OF_14, is_major=False)[-1].startswith("ALTER COLLATION en_US")
    assert statements(DEFAULT_OF_14)[-1].startswith("ALTER DATABASE")


def test_the_output_for_hundreds_of_databases_is_bounded_and_leaves_none_out() -> None:
    collations = [replace(KEY, database=f"d{number}") for number in range(500)]
    changed = judge(*collations).changed
    assert sum(len(one.indexes) for one in changed) == 500 + sort_orders.FULLY_NAMED
    assert len(describe(changed)) == 21
    for is_recorded, rebuild in ((True, "gexec"), (False, 'REINDEX DATABASE "d499"')):
        *_, connect, last, _ = script(changed, is_recorded=is_recorded)
        assert connect == "\\connect d499" and rebuild in last


def test_what_cannot_be_used_stops_the_upgrade_and_what_cannot_be_compared_is_said() -> None:
    def remarks(*collations: Collation, **tried: str) -> Any:
        return sort_orders.remarks(collations, {KEY.definition: Tried(**tried)})

    unindexed = replace(DEFAULT_OF_14, indexes=Objects())
    expect(remarks(KEY, unindexed, version="1"))
    expect(remarks(KEY, error="no ICU"), blockers=['english of database "shop": no ICU'])
    expect(remarks(KEY, unindexed, error="no ICU"), blockers=["and 1 more: no ICU"])
    second = replace(DEFAULT_OF_14, stand_in="de_DE")
    expect(remarks(DEFAULT_OF_14, second, version="1"), notes=["en_US"])
    expect(remarks(replace(KEY, is_unknown=True), version="1"), notes=["not compared"])
    expect(remarks(replace(KEY, recorded="", actual="")), notes=["not compared"])


def affected(*, indexes: int, columns: int = 0) -> Affected:
    return Affected(
        database="shop",
        causes=("new stemmers (18.0)",),
        indexes={number: f"i{number}" for number in range(indexes)},
        partitioned=(),
        columns=tuple(f"t.c{number}" for number in range(columns)),
    )


def judge_affected(*collations: Collation, found: Affected) -> SortOrders:
    tried = {one.definition: Tried(version="2") for one in collations}
    return sort_orders.judge(
        collations, tried, is_major=True, is_standby=False, affected=[found], running=170010
    )


def test_postgresqls_own_changes_are_repaired_beside_those_of_the_default_collation() -> None:
    found = judge_affected(replace(KEY, name=""), found=affected(indexes=1))
    plan = checks.judge({"a": report(found)}, "/bin", [COLLATION_CHANGE])
    rebuilt = [f"REINDEX INDEX {name};" for name in ("first", "second", "i0")]
    assert script(plan.changed_collations, is_recorded=True)[2:-1] == rebuilt
    many = judge_affected(found=affected(indexes=30)).changed
    assert "gexec" in script(many, is_recorded=True)[-1]


def test_columns_alone_need_the_flag_and_are_all_named_because_nothing_records_them() -> None:
    found = judge_affected(found=affected(indexes=0, columns=30))
    with pytest.raises(Refused):
        checks.judge({"a": report(found)}, "/bin", [])
    assert found.question and not script(found.changed, is_recorded=True)
    assert unrepaired(found.changed)[0].count("t.c") == 30


def report(found: SortOrders | None, *blockers: str) -> Report:
    asked = [found.question] if found and found.question else []
    return Report(version="18.1", is_major=True, sort_orders=found, blockers=[*blockers, *asked])


@pytest.mark.parametrize(
    ("standby", "accepts", "is_refused"),
    [
        (report(judge(KEY)), False, True),
        (report(judge(KEY)), True, False),
        (report(judge(KEY), "no room"), True, True),
        (report(judge(KEY, new="3")), True, True),
        (report(judge(KEY, new="1")), True, True),
        (report(judge(replace(KEY, indexes=Objects()), new="3")), True, False),
    ],
)
def test_the_flag_accepts_only_a_change_after_which_all_hosts_agree(
    standby: Report, accepts: bool, is_refused: bool
) -> None:
    reports = {"a": report(judge(KEY)), "b": standby}
    if is_refused:
        with pytest.raises(Refused):
            checks.judge(reports, "/bin", [COLLATION_CHANGE] * accepts)
    else:
        plan = checks.judge(reports, "/bin", [COLLATION_CHANGE] * accepts)
        assert [one.indexes for one in plan.changed_collations] == [["first", "second"]]
