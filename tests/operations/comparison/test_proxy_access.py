"""Which records of pg_hba admit a client through only some of the members' proxies."""

from pathlib import Path

import pytest

from pgregent.operations.comparison.decisions.proxy_access import find_gap
from pgregent.operations.comparison.decisions.setup import Rule, Rules, Setup
from pgregent.operations.standby_cluster.decisions import readiness
from pgregent.postgres.conf import same_cluster
from pgregent.postgres.conf.plain_files import expand_lines

FIRST = ("192.0.2.1", "192.0.2.2")
SECOND = ("198.51.100.1", "198.51.100.2")
GUARD = same_cluster.guard(("pgregent", "postgres"))
APP = "hostssl app app {} md5"
EVERY_MEMBER = APP.format("samecluster")


def rules(*lines: str) -> Rules:
    return Rules(records=tuple(Rule(text=line, outcome=line.split()[-1]) for line in lines))


@pytest.mark.parametrize(
    "addresses",
    [["192.0.2.1/32", "192.0.2.2/32"], ["192.0.2.0/30"], ["192.0.2.0 255.255.255.252"]],
)
def test_a_new_member_is_not_covered_until_the_remedy_is_applied(addresses: list[str]) -> None:
    lines = [GUARD, *map(APP.format, addresses)]
    members = (*FIRST, "192.0.2.4")
    assert find_gap(rules(*lines), FIRST, FIRST) is None
    gap = find_gap(rules(*lines), members, members)
    assert gap is not None and (gap.hosts, gap.lines) == (("192.0.2.4",), (EVERY_MEMBER,))
    assert find_gap(rules(*lines, *gap.lines), members, members) is None


@pytest.mark.parametrize(
    "lines",
    [
        [APP.format("192.0.2.0/24")],
        [GUARD, APP.format("192.0.2.1/32")],
        [GUARD, APP.format("192.0.2.0/24"), "host all all 198.51.100.0/24 md5"],
        [GUARD, "host all all 192.0.2.0/24 reject"],
    ],
)
def test_other_records_leave_no_gap(lines: list[str]) -> None:
    assert find_gap(rules(*lines), FIRST, SECOND) is None


@pytest.mark.parametrize(
    ("address", "kinds"), [("192.0.2.0/24", [readiness.ACCESS_MISSING]), ("samecluster", [])]
)
def test_a_second_site_must_admit_its_own_proxies(address: str, kinds: list[str]) -> None:
    setup = Setup(hba=rules(GUARD, APP.format(address)), hosts=FIRST)
    successors = {"b1": readiness.Successor(setup=setup)}
    found = readiness.find_shortfalls(readiness.UpstreamFacts(setup=setup), successors, SECOND)
    assert [one.kind for one in found] == kinds


def test_the_guard_hides_no_record_of_a_plain_upstream() -> None:
    wide = "host all all all md5"
    upstream = readiness.UpstreamFacts(setup=Setup(hba=rules(wide), hosts=FIRST[:1]))
    successors = {"b1": readiness.Successor(setup=Setup(hba=rules(GUARD, wide)))}
    assert not [*readiness.find_shortfalls(upstream, successors, SECOND)]


def test_samecluster_is_written_for_each_member_and_read_as_configured(tmp_path: Path) -> None:
    line = 'hostssl "a b", c app samecluster md5 # mine'
    others = ["host samecluster app all md5", "local all samecluster peer"]
    written = [*same_cluster.expand([line, line, *others], ("192.0.2.1", "2001:db8::1", "db3"))]
    addresses = [one.split()[5] for one in written[:3]]
    assert addresses == ["192.0.2.1/32", "2001:db8::1/128", "db3"]
    assert expand_lines(written, tmp_path / "pg_hba.conf") == [line, line, *others]
