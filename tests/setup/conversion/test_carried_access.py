"""Which changes of a server's access rules, address, certificate and roles need consent."""

import hashlib
from collections.abc import Iterable
from dataclasses import replace

import pytest

from pgregent.member.config.hba_syntax import hba_errors
from pgregent.member.config.types import HostPort
from pgregent.member.health.findings import Finding
from pgregent.postgres.conf.same_cluster import guard
from pgregent.postgres.connections.sql import Credentials
from pgregent.setup.conversion import access
from pgregent.setup.conversion.changes import CONVERSION, name_of

APP = "host shop app 10.1.2.0/24 scram-sha-256"
EVERYWHERE = HostPort("*", 5432)
MEMBER = HostPort("10.0.0.1", 5432)


def names(changes: Iterable[Finding]) -> list[str]:
    """Return the name under which each change must be accepted; "" if it is only shown."""
    return [name_of(one.kind) if CONVERSION.blocking([one]) else "" for one in changes]


@pytest.mark.parametrize(
    "after",
    [
        [APP],
        ["# comment", "host all all 10.0.0.0/8 scram-sha-256"],
        ["host shop,crm app,etl 10.1.2.0 255.255.255.0 scram-sha-256"],
        ["host all all all trust"],
        ["local all all peer", "host all agent all reject", "host replication all all reject", APP],
    ],
)
def test_a_rule_that_still_decides_is_no_change(after: list[str]) -> None:
    assert not names(access.changed_rules([APP], after, MEMBER))


@pytest.mark.parametrize(
    "after",
    [
        [],
        ["hostssl shop app 10.1.2.0/24 scram-sha-256"],
        ["host crm app 10.1.2.0/24 scram-sha-256"],
        ["host shop etl 10.1.2.0/24 scram-sha-256"],
        ["host shop app 10.1.2.0/25 scram-sha-256"],
        ["host shop app 10.1.2.128/25 scram-sha-256"],
        ["host shop app ::/0 scram-sha-256"],
        ["host shop app samenet scram-sha-256"],
        ["host shop app 10.1.2.0/24 scram-sha-256 clientcert=verify-ca"],
        ["host all all all reject", APP],
    ],
)
def test_a_lost_or_hidden_rule_needs_consent(after: list[str]) -> None:
    assert names(access.changed_rules([APP], after, MEMBER)) == ["pg_hba"]


def test_a_rejection_must_stay_too() -> None:
    reject = "host all intern all reject"
    assert names(access.changed_rules([reject], ["host all all all trust"], MEMBER)) == ["pg_hba"]
    assert not names(access.changed_rules([reject, "host all intern all md5"], [reject], MEMBER))


@pytest.mark.parametrize(
    ("rule", "listen", "name"),
    [
        ("local replication all peer", EVERYWHERE, ""),
        ("host replication all ::1/128 md5", EVERYWHERE, ""),
        ("host all all ::1/128 md5", HostPort("127.0.0.1,db1", 5432), ""),
        ("host all all 127.0.0.1/32 md5", MEMBER, ""),
        ("host all all 127.0.0.1/32 md5", HostPort("0.0.0.0", 5432), "pg_hba"),
        ("host all all ::1/128 md5", HostPort("10.0.0.1,localhost", 5432), "pg_hba"),
        ("host all all ::1/128 md5", HostPort("::1", 5432), "pg_hba"),
        ("local all all peer", MEMBER, "pg_hba"),
        ("host replication barman 10.0.0.9/32 md5", MEMBER, "pg_hba"),
        ("host replication barman backup.example.com md5", MEMBER, "pg_hba"),
    ],
)
def test_only_a_rule_without_clients_may_go(rule: str, listen: HostPort, name: str) -> None:
    assert names(access.changed_rules([rule], [], listen)) == [name]


def test_secrets_move_into_files_and_appear_in_no_message() -> None:
    lines = [
        'host all all all ldap ldapbasedn="dc=a,dc=b" ldapbindpasswd="hush now"',
        "local all all peer map=admins",
        "host all all 10.0.0.0 255.0.0.0 radius radiussecrets=hush",
        "host all all all ldap ldapurl=ldap://me:hush@example.com/",
    ]
    shared, files = access.separate_secrets(lines)
    assert "hush" not in f"{shared} {[*access.changed_rules(lines, [], MEMBER)]}"
    assert shared[1] == lines[1] and not [*hba_errors(shared)]
    for name, text in files.items():
        shared = [line.replace(f"@{name}", text.strip()) for line in shared]
    assert shared == lines


def test_a_file_of_secrets_is_never_written_again() -> None:
    line = "host all all 10.0.0.0/8 radius radiussecrets=hush"
    shared, first = access.separate_secrets([line])
    again, second = access.separate_secrets([*shared, line])
    assert again[0] == shared[0] and len(second) == 1 and first.keys().isdisjoint(second)


def test_a_lost_map_needs_consent() -> None:
    before = ["admins root app", "admins ann app"]
    assert names(access.lost_maps(before, ["admins   root app # mine"])) == ["pg_ident"]


@pytest.mark.parametrize(
    ("rule", "is_opened"),
    [
        ("host all all 10.0.0.0/24 trust", True),
        ("host all all samehost trust", True),
        ("host all all samenet trust", True),
        ("host all all 10.0.0.0/24 md5", False),
        ("host all all 10.9.0.0/24 trust", False),
        ("host all all 0.0.0.0/0 trust", True),
        ("host all all all trust", True),
        ("local all all trust", False),
    ],
)
def test_haproxy_must_not_widen_a_trust_rule_unasked(rule: str, is_opened: bool) -> None:
    assert names(access.opened_by_proxies([rule], ["10.0.0.2"])) == ["pg_hba"] * is_opened


@pytest.mark.parametrize(
    ("before", "clients", "expected"),
    [
        (MEMBER, ["127.0.0.1"], []),
        (HostPort("10.0.0.1", 5433), [], ["port"]),
        (EVERYWHERE, ["10.0.0.7"], [""]),
        (HostPort("10.0.0.1, 10.9.0.1", 5432), [], ["listen_addresses"]),
        (HostPort("10.0.0.1, 127.0.0.1", 5432), [], [""]),
        (EVERYWHERE, ["10.0.0.7", "127.0.0.1"], ["listen_addresses"]),
    ],
)
def test_another_address(before: HostPort, clients: list[str], expected: list[str]) -> None:
    assert names(access.changed_address(before, MEMBER, clients)) == expected


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ("", "", []),
        ("a", "a", []),
        ("", "a", [""]),
        ("a", "b", ["certificate"]),
        ("a", "", ["certificate"]),
    ],
)
def test_another_certificate(before: str, after: str, expected: list[str]) -> None:
    assert names(access.changed_certificate(before, after)) == expected


STORED = "md5" + hashlib.md5(b"rightme", usedforsecurity=False).hexdigest()
ROLE = access.Role(can_log_in=True, is_superuser=False, can_replicate=False, stored=STORED)


@pytest.mark.parametrize(
    ("key", "password", "role", "expected"),
    [
        ("superuser", "right", None, [""]),
        ("superuser", "right", replace(ROLE, is_superuser=True), []),
        ("superuser", "", replace(ROLE, is_superuser=True), []),
        ("superuser", "wrong", replace(ROLE, is_superuser=True), ["roles"]),
        ("superuser", "right", replace(ROLE, is_superuser=True, stored=""), ["roles"]),
        ("superuser", "right", replace(ROLE, is_superuser=True, can_log_in=False), ["roles"]),
        ("superuser", "right", replace(ROLE, can_replicate=True), ["roles"]),
        ("replication", "right", replace(ROLE, can_replicate=True), []),
        ("replication", "right", ROLE, ["roles"]),
        ("rewind", "right", ROLE, []),
    ],
)
def test_no_role_changes_unasked(
    key: str, password: str, role: access.Role | None, expected: list[str]
) -> None:
    wanted = {key: Credentials(user="me", password=password)}
    assert names(access.changed_roles(wanted, {"me": role} if role else {})) == expected


def test_postgres_loses_the_members_addresses_only_with_consent() -> None:
    after = [guard(("pgregent", "postgres"))]
    members = ["10.1.2.1", "10.1.2.2"]
    wide = ["host all all 10.1.2.0/24 scram-sha-256"]
    assert names(access.closed_by_guard(wide, after, members)) == ["pg_hba"]
    assert not names(access.closed_by_guard([APP], after, members))
    assert not names(access.closed_by_guard(wide, [], members))
