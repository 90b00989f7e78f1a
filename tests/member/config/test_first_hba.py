"""Tests which logins a new cluster's pg_hba.conf allows."""

import json
import os
import pwd
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.utilities.atomic_files import Owner
from pgregent.member.agent.settings import build_server_config, initial_dynamic_config
from pgregent.member.config.dynamic import document
from pgregent.member.config.load import check_config
from pgregent.member.server.conf import first_hba
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf import hba_logins
from tests.member.config.load_helpers import MINIMAL

OURS = "host all all 10.0.0.0/8 md5"
SCRAM = "scram-sha-256"
SYSTEM_USER = pwd.getpwuid(os.geteuid()).pw_name
SOCKET, LOOPBACK, ELSEWHERE = "", "127.0.0.1", "10.0.0.7"


def server(bootstrap: str = "{}", text: str = MINIMAL) -> ServerConfig:
    config, found = check_config(f"{text}bootstrap: {bootstrap}\n")
    assert config is not None, found
    made = build_server_config(config, initial_dynamic_config(config), Path("/"), None)
    return replace(made, owner=None)


def method(config: ServerConfig, user: str, address: str, database: str = "postgres") -> str:
    """Return the method that decides about this login; empty if no line matches."""
    login = hba_logins.Login(user=user, database=database, address=address)
    return " ".join(sorted(hba_logins.possible_methods(first_hba.lines(config), login)))


@pytest.mark.parametrize(("bootstrap", "remote"), [("{}", SCRAM), (f"{{pg_hba: [{OURS}]}}", "md5")])
def test_only_the_system_user_needs_no_password(bootstrap: str, remote: str) -> None:
    config = server(bootstrap)
    assert method(config, SYSTEM_USER, SOCKET) == "peer"
    assert method(config, "app", ELSEWHERE) == remote
    for address in (SOCKET, LOOPBACK, "::1"):
        assert method(config, "app", address) == SCRAM
        assert method(config, SYSTEM_USER, address, "replication") == SCRAM
    assert method(config, SYSTEM_USER, LOOPBACK) == SCRAM


@pytest.mark.parametrize(
    ("options", "local", "host"),
    [
        ("[auth: trust]", "trust", "trust"),
        ("[auth: peer]", "peer", "ident"),
        ("[auth: ident]", "peer", "ident"),
        ("[auth-local: peer]", "peer", SCRAM),
        ("[auth-host: md5]", SCRAM, "md5"),
    ],
)
def test_stated_options_of_initdb_count(options: str, local: str, host: str) -> None:
    config = server(f"{{initdb: {options}, pg_hba: [{OURS}]}}")
    assert (method(config, "app", SOCKET), method(config, "app", LOOPBACK)) == (local, host)


def test_stated_lines_count_for_the_own_host() -> None:
    lines = "[local all all trust, host all all 127.0.0.1/32 trust, host all all all reject]"
    config = server(f"{{pg_hba: {lines}}}")
    for user in (SYSTEM_USER, config.superuser.user):
        assert method(config, user, SOCKET) == method(config, user, LOOPBACK) == "trust"


@pytest.mark.parametrize("stated", ["all all all reject", "shop all all ldap ldapserver=x"])
def test_stated_lines_do_not_keep_the_agent_out(stated: str) -> None:
    lines = f"[host {stated}, host replication all all reject, local all all reject]"
    config = replace(server(f"{{pg_hba: {lines}}}"), use_unix_socket=True)
    assert method(config, config.superuser.user, LOOPBACK, "shop") == SCRAM
    assert method(config, config.superuser.user, SOCKET) == SCRAM
    assert method(config, config.replication.user, LOOPBACK, "replication") == SCRAM
    assert method(config, "app", LOOPBACK, "shop") == stated.split()[3]


def test_an_agent_of_another_user_logs_in_on_the_socket_by_password() -> None:
    config = server()
    config = replace(
        config,
        superuser=replace(config.superuser, user=SYSTEM_USER),
        owner=Owner(uid=os.geteuid(), gid=os.getegid()),
        use_unix_socket=True,
    )
    assert method(config, SYSTEM_USER, SOCKET) == SCRAM


def test_md5_passwords_are_accepted_if_the_server_stores_them() -> None:
    config = replace(server(), parameters={"password_encryption": "md5"})
    assert {method(config, "app", at) for at in (SOCKET, LOOPBACK, ELSEWHERE)} == {"md5"}


def test_without_a_password_the_own_host_is_trusted_with_a_warning() -> None:
    text = MINIMAL.replace(", password: s3cret-one", "")
    config = server(text=text)
    found = [method(config, "app", at) for at in (SOCKET, LOOPBACK, ELSEWHERE)]
    assert found == ["trust", "trust", SCRAM]
    for file, is_warned in ((text, True), (MINIMAL, False)):
        _, warnings = check_config(f"{file}bootstrap: {{pg_hba: [{OURS}]}}\n")
        assert ("bootstrap.pg_hba" in [one.key for one in warnings]) == is_warned


def test_other_lines_take_the_place_of_all() -> None:
    text = f"{MINIMAL}  pg_hba: [{OURS}]\n"
    bootstrap = "{initdb: [encoding: UTF8, auth: md5], pg_hba: [a]}"
    assert first_hba.lines(server(bootstrap, text)) == (OURS,)
    _, warnings = check_config(f"{text}bootstrap: {bootstrap}\n")
    keys = [one.key for one in warnings if "md5" not in one.text]
    assert keys == ["bootstrap.initdb.1", "bootstrap.pg_hba"]


def test_the_first_lines_do_not_become_part_of_the_configuration() -> None:
    config, _ = check_config(MINIMAL + f"bootstrap: {{pg_hba: [{OURS}]}}\n")
    assert config is not None
    assert config.server_hba(config.bootstrap.dcs) == ()
    stored = json.loads(document(initial_dynamic_config(config)))
    assert stored["postgresql"] == {"parameters": {"max_slot_wal_keep_size": "-1"}}
