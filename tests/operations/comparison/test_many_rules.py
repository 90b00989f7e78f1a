"""The work on access rules grows no faster than their number."""

import random
from collections.abc import Callable
from pathlib import Path

import pytest

from pgregent.member.config.types import HostPort
from pgregent.operations.comparison.decisions import hiding
from pgregent.operations.comparison.decisions.setup import HBA, Rule, Rules, Setup
from pgregent.operations.comparison.decisions.with_upstream import UpstreamComparison
from pgregent.operations.comparison.edited_records import with_records
from pgregent.postgres.conf import hba_closing
from pgregent.setup.conversion import access
from tests.rigs.counted_work import assert_linear

Tenants = Callable[..., list[str]]


@pytest.fixture(
    params=[
        "host t{n} all all",
        "host all u{n} all",
        "host all all 10.{high}.{low}.0/24",
        "host t{n} +g{n} 10.0.0.0/8",
    ]
)
def tenants(request: pytest.FixtureRequest) -> Tenants:
    def lines(count: int, first: int = 0, method: str = "md5") -> list[str]:
        numbers = range(first, first + count)
        return [f"{request.param.format(n=n, high=n >> 8, low=n & 255)} {method}" for n in numbers]

    return lines


def rules(lines: list[str]) -> tuple[Rule, ...]:
    return tuple(Rule(text=line, outcome=line.split()[-1]) for line in lines)


def test_closing_a_server_to_clients(tenants: Tenants, tmp_path: Path) -> None:
    def close(count: int) -> None:
        lines = [*tenants(count), "host all postgres all md5"]
        found = hba_closing.closing_records(lines, ["postgres"], major=15, folder=tmp_path)
        assert found[-3] == 'host all "postgres" all md5'

    assert_linear(close)


def test_adopting_a_servers_rules(tenants: Tenants) -> None:
    def adopt(count: int) -> None:
        lines = tenants(count)
        assert len([*access.changed_rules(lines, lines[:-1], HostPort("*", 5432))]) == 1

    assert_linear(adopt)


def test_moving_secrets_into_files(tenants: Tenants) -> None:
    def separate(count: int) -> None:
        lines = tenants(count, method="ldap ldapbindpasswd=s3cret")
        assert len(access.separate_secrets(lines)[1]) == count

    assert_linear(separate)


def test_comparing_with_an_upstream(tenants: Tenants) -> None:
    def compare(count: int) -> None:
        theirs = rules(tenants(count))
        own = rules(tenants(count, count, "reject")) + theirs[1:]
        comparison = UpstreamComparison(
            theirs=Setup(hba=Rules(records=theirs)),
            member="b1",
            own=Setup(hba=Rules(records=own, dynamic_at=0, dynamic_count=len(own))),
        )
        (found,) = comparison.differences()
        assert (found.missing, found.extra) == (theirs[:1], ())
        assert len(comparison.surplus(HBA)) == len(comparison.dynamic_records(HBA)) == count

    assert_linear(compare)


def test_editing_an_operators_file(tenants: Tenants, tmp_path: Path) -> None:
    def edit(count: int) -> None:
        lines = tenants(count)
        edited = with_records(lines, lines[::2], tmp_path / "pg_hba.conf")
        assert [line for line in edited if not line.startswith("#")] == lines[::2]

    assert_linear(edit)


@pytest.mark.parametrize("seed", range(30))
def test_the_indexes_find_what_a_comparison_of_all_pairs_finds(seed: int) -> None:
    choose = random.Random(seed).choice
    names = ["all", "a", "b", "c", "a,d", "+g", '"a"', "replication"]
    places = ["all", "db1", "::/0", "10.0.0.0/8", "10.1.0.0/16", "10.1.2.3/32", "10.2.0.0/16"]

    def line() -> str:
        who = f"{choose(names)} {choose(names)}"
        start = choose([f"local {who}", *[f"host {who} {choose(places)}"] * 3])
        return f"{start} {choose(['md5', 'reject'])}"

    lines = list(dict.fromkeys(line() for _ in range(24)))
    parsed = [access.Rule.parse(one) for one in lines]
    lookup = access._Lookup(parsed[::2])
    for rule in parsed:
        covering = (one for one in parsed[::2] if one.covers(rule))
        assert lookup.first_covering(rule) is next(covering, None)
    own = rules(lines)
    expected = [
        own[at]
        for at in range(0, len(own), 2)
        if any(
            later.outcome != own[at].outcome
            and hiding._Scope.of(own[at]).may_overlap(hiding._Scope.of(later))
            for later in own[at + 1 :: 2]
        )
    ]
    assert hiding.find_hiding(own[::2], own, set(own[1::2])) == expected
