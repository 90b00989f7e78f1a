"""Tests what counts as a difference between two servers, and which remedy fits."""

from dataclasses import replace

import pytest

from pgregent.operations.comparison.decisions.differences import compare
from pgregent.operations.comparison.decisions.setup import (
    ALTER_SYSTEM,
    DYNAMIC,
    MEMBER_FILE,
    Rule,
    Rules,
    Setup,
)
from pgregent.operations.comparison.decisions.wording import Comparison

SHOP = "host shop all 192.0.2.0/24 md5"
STAFF = "host all all 198.51.100.0/24 md5"
REJECT = "host all all all reject"
PEER = "local all all peer"


def having(name: str, value: str, source: str = "") -> Setup:
    """A value that begins with # is a digest."""
    setup = Setup(digests={name: value}) if value.startswith("#") else Setup(values={name: value})
    return replace(setup, sources={name: source} if source else {})


def admitting(*lines: str, dynamic_at: int | None = None) -> Setup:
    records = tuple(Rule(text=line, outcome=line.split()[-1]) for line in lines)
    return Setup(hba=Rules(records=records, dynamic_at=dynamic_at))


def names(primary: Setup, successor: Setup) -> list[str]:
    return [one.name for one in compare(primary, successor)]


def remedy(primary: Setup, successor: Setup) -> str:
    own = replace(successor, file="/etc/my agent.yml")
    comparison = Comparison(primary="n1", theirs=primary, member="n2", own=own)
    return comparison.remedy(*comparison.differences())


def test_defaults_that_differ_count_unless_they_are_tuning() -> None:
    assert names(having("timezone", "UTC"), having("timezone", "CET")) == ["timezone"]
    assert names(having("wal_buffers", "4MB"), having("wal_buffers", "16MB")) == []
    (found,) = compare(having("wal_buffers", "4MB"), having("wal_buffers", "16MB", MEMBER_FILE))
    assert found.is_tuning


@pytest.mark.parametrize(
    ("setup", "counts"),
    [
        (having("of_a_later_minor_version", "on", DYNAMIC), False),
        (having("cron.database_name", "postgres"), False),
        (having("cron.database_name", "shop", "/etc/base.conf"), True),
        (having("shop.signing", "#1", MEMBER_FILE), True),
    ],
)
def test_a_parameter_that_only_one_server_has(setup: Setup, counts: bool) -> None:
    assert bool(names(setup, Setup())) == bool(names(Setup(), setup)) == counts


def test_digests_of_different_keys_tell_only_whether_a_value_is_set() -> None:
    def with_digest(digest: str, key_id: str) -> Setup:
        rules = Rules(records=(Rule(text="host all all all ldap (hidden)", digest=digest),))
        return replace(having("shop.signing", digest, MEMBER_FILE), hba=rules, key_id=key_id)

    assert names(with_digest("#1", "old"), with_digest("#2", "old")) == ["shop.signing", "pg_hba"]
    assert names(with_digest("#1", "old"), with_digest("#2", "new")) == []
    assert names(with_digest("#1", "old"), Setup(key_id="new")) == ["shop.signing", "pg_hba"]


@pytest.mark.parametrize(
    ("theirs", "own", "differs"),
    [
        ((SHOP, STAFF), (STAFF, SHOP), False),
        ((PEER, SHOP), (SHOP, PEER), False),
        ((SHOP, REJECT), (SHOP, REJECT, SHOP), False),
        ((SHOP, REJECT), (REJECT, SHOP), True),
        ((SHOP, STAFF), (SHOP,), True),
        ((SHOP,), (SHOP, STAFF), True),
    ],
)
def test_records_differ_if_a_login_could_end_differently(
    theirs: tuple[str, ...], own: tuple[str, ...], differs: bool
) -> None:
    assert bool(names(admitting(*theirs), admitting(*own))) == differs


@pytest.mark.parametrize(
    ("theirs", "own", "is_local"),
    [
        (("a", ALTER_SYSTEM), ("b", DYNAMIC), False),
        (("a", MEMBER_FILE), ("b", "/etc/base.conf"), False),
        (("#1", DYNAMIC), ("#2", "/etc/base.conf"), False),
        (("#1", MEMBER_FILE), ("", ""), True),
        (("a", ""), ("b", MEMBER_FILE), True),
        (("a", DYNAMIC), ("b", ALTER_SYSTEM), True),
    ],
)
def test_secrets_and_overrides_need_the_members_host(
    theirs: tuple[str, str], own: tuple[str, str], is_local: bool
) -> None:
    local = "on n2, run `pgregent equalize -c '/etc/my agent.yml' search_path`"
    expected = local if is_local else "run `pgregent equalize search_path`"
    assert remedy(having("search_path", *theirs), having("search_path", *own)) == expected


def test_a_surplus_parameter_in_an_included_file_must_be_removed_there() -> None:
    assert "/etc/base.conf" in remedy(Setup(), having("shop.mode", "#1", "/etc/base.conf"))
    assert "equalize" in remedy(Setup(), having("shop.mode", "#1", ALTER_SYSTEM))


def test_a_record_is_added_for_all_only_if_no_login_changes_on_the_primary() -> None:
    own = admitting(STAFF, REJECT, dynamic_at=0)
    theirs = admitting(STAFF, SHOP, REJECT, dynamic_at=0)
    assert remedy(theirs, own) == f"run `pgregent edit-config --add-hba '{SHOP}'`"
    assert "equalize" in remedy(admitting(STAFF, REJECT, SHOP, dynamic_at=0), own)
    assert "equalize" in remedy(admitting(STAFF, SHOP, REJECT), own)
    assert "equalize" in remedy(theirs, admitting(STAFF, REJECT))
    assert "equalize" in remedy(theirs, admitting(STAFF, REJECT, PEER, dynamic_at=0))


def test_a_record_with_a_hidden_part_stays_out_of_the_dynamic_configuration() -> None:
    secret = Rules(
        records=(Rule(text="host all all all ldap (hidden)", digest="#1"),), dynamic_at=0
    )
    assert "equalize" in remedy(Setup(hba=secret), admitting(dynamic_at=0))


def test_thousands_of_records_are_compared_without_trying_all_pairs() -> None:
    """An agent compares in its event loop. With all pairs, this test would take minutes."""
    lines = [f"host db{number} all all md5" for number in range(30_000)]
    assert names(admitting(*lines, REJECT), admitting(*reversed(lines), REJECT)) == []
    (found,) = compare(admitting(*lines, REJECT), admitting(*lines[1:], REJECT, lines[0]))
    assert [rule.text for rule in found.swapped] == [lines[0], REJECT]


def test_a_remedy_does_not_list_hundreds_of_records() -> None:
    lines = [f"host db{number} all all md5" for number in range(200)]
    assert "equalize" in remedy(admitting(*lines, dynamic_at=0), admitting(dynamic_at=0))
