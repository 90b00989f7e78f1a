"""What counts as a lack of a standby cluster's member, compared with its upstream."""

import pytest

from pgregent.operations.comparison.decisions.setup import HBA, Rule, Rules, Setup
from pgregent.operations.comparison.decisions.with_upstream import UpstreamComparison

FIRST = "192.0.2.1"
SECOND = "198.51.100.1"


def rule(text: str) -> Rule:
    return Rule(text=text, outcome=text.rsplit(maxsplit=1)[-1])


def of_member(host: str) -> tuple[Rule, Rule]:
    text = f"host replication all {host}/32 md5"
    agent = Rule(text=text, outcome="md5", agent_host=host, is_for_agents=True)
    return agent, Rule(text=f"host all all {host}/32 md5", outcome="md5", open_host=host)


APP = rule("host shop app 203.0.113.0/24 md5")


def compared(theirs: tuple[Rule, ...], own: tuple[Rule, ...], at: int | None = 0):
    return UpstreamComparison(
        theirs=Setup(hba=Rules(records=theirs), hosts=(FIRST,)),
        member="b1",
        own=Setup(hba=Rules(records=own, dynamic_at=at), file="/b1.yml"),
        hosts=(SECOND,),
    )


def test_each_site_has_its_own_records_for_its_members() -> None:
    one = compared((*of_member(FIRST), APP), (APP, *of_member(SECOND)))
    assert (one.differences(), one.surplus(HBA)) == ([], [])


def test_clients_on_the_upstreams_host_count_if_no_member_admits_its_own() -> None:
    (found,) = compared(of_member(FIRST), of_member(SECOND)[:1]).differences()
    assert found.missing == of_member(FIRST)[1:]


def test_a_backup_host_is_no_member() -> None:
    (found,) = compared(of_member("192.0.2.9")[:1], of_member(SECOND)).differences()
    assert len(found.missing) == 1


@pytest.mark.parametrize(
    ("extra", "hides"),
    [
        ("host all all all reject", True),
        ("host shop +staff 203.0.113.7/32 cert", True),
        ("host all all all md5", False),
        ("host all other all reject", False),
        ("host other all all reject", False),
        ("host all all 192.0.2.0/24 reject", False),
        ("local all all reject", False),
    ],
)
def test_a_further_record_counts_if_it_may_hide_one_of_the_upstream(
    extra: str, hides: bool
) -> None:
    assert bool(compared((APP,), (rule(extra), APP)).differences()) == hides
    behind = compared((APP,), (APP, rule(extra)))
    assert (behind.differences(), behind.surplus(HBA)) == ([], [rule(extra)])


def test_the_remedy_is_the_simplest_command_that_is_enough() -> None:
    def remedy(*own: Rule, at: int | None) -> str:
        one = compared((APP, closing), own, at)
        return one.remedy(*one.differences()).split("`")[1]

    closing = rule("host all all all reject")
    assert remedy(closing, at=0) == f"pgregent edit-config --add-hba '{APP.text}'"
    assert remedy(APP, at=0) == "pgregent equalize --upstream pg_hba"
    assert remedy(closing, at=1) == "pgregent equalize --upstream -c /b1.yml pg_hba"
    assert remedy(closing, at=None) == "pgregent equalize --upstream -c /b1.yml pg_hba"


@pytest.mark.parametrize(
    ("name", "theirs", "own", "lacks"),
    [
        ("statement_timeout", "0", "1s", True),
        ("max_replication_slots", "20", "3", True),
        ("max_connections", "90", "200", False),
        ("wal_level", "logical", "replica", True),
        ("wal_level", "replica", "logical", False),
        ("ssl", "on", "off", True),
        ("ssl", "off", "on", False),
        ("archive_mode", "on", "off", False),
        ("max_slot_wal_keep_size", "-1", "10GB", False),
    ],
)
def test_parameters(name: str, theirs: str, own: str, lacks: bool) -> None:
    one = UpstreamComparison(
        theirs=Setup(values={name: theirs}), member="b1", own=Setup(values={name: own})
    )
    assert bool(one.differences()) == lacks
