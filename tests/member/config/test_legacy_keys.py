"""Tests that a configuration may use Patroni's older key locations, short forms and defaults."""

import re
from pathlib import Path

import pytest

from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.member.config.load import check_config
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.types import HostPort
from pgregent.member.config.yaml_document import NO_EFFECT
from tests.member.config.load_helpers import MINIMAL

LISTEN = "listen: 127.0.0.1:5432"
ROLES = "postgresql.authentication"
REST = 'restapi: {listen: "127.0.0.1:8008"}'


def read(text: str) -> tuple[AgentConfig, list[str]]:
    config, found = check_config(text)
    assert config is not None, found
    return config, [f"{finding.key}: {finding.text}" for finding in found]


@pytest.mark.parametrize(
    ("listen", "host", "port"),
    [
        ("10.0.0.1", "10.0.0.1", 5432),
        ("db1", "db1", 5432),
        ("'[::1]'", "::1", 5432),
        ("'[::1], 10.0.0.1:5433'", "::1,10.0.0.1", 5433),
        ("10.0.0.1, 127.0.0.1", "10.0.0.1,127.0.0.1", 5432),
    ],
)
def test_postgresql_listens_on_5432_if_no_port_is_given(listen: str, host: str, port: int) -> None:
    config, warnings = read(MINIMAL.replace(LISTEN, f"listen: {listen}"))
    assert (config.postgresql.listen, warnings) == (HostPort(host, port), [])


def test_an_api_without_a_host_listens_everywhere() -> None:
    config, _ = read(MINIMAL.replace(REST, "restapi: {listen: ':8008', connect_address: 'a:8008'}"))
    assert config.restapi.listen == HostPort("*", 8008)


def test_connect_address_is_derived_from_the_other_section() -> None:
    text = MINIMAL.replace(LISTEN, "listen: '*:5433'").replace("127.0.0.1:8008", "db1:8008")
    config, warnings = read(text)
    assert config.postgresql.address == HostPort("db1", 5433)
    (warning,) = warnings
    assert re.match("postgresql.connect_address: .*db1:5433.*restapi.listen", warning)
    config, warnings = read(text.replace("'*:5433'", "db1:5433\n  connect_address: 0.0.0.0:5433"))
    assert config.postgresql.address == HostPort("db1", 5433)
    assert re.match("postgresql.connect_address: .*0.0.0.0:5433", warnings[0])


def test_a_host_without_an_address_is_refused() -> None:
    text = MINIMAL.replace("127.0.0.1:8008", "*:8008").replace("127.0.0.1:5432", "0.0.0.0:5432")
    config, found = check_config(text)
    assert config is None
    assert [one.key for one in found] == ["restapi.connect_address", "postgresql.connect_address"]


def test_logins_in_patronis_older_places() -> None:
    text = (
        MINIMAL.replace("name: n1\n", "")
        .replace(REST, "restapi: {listen: 'a:1', auth: 'me:on:e'}")
        .replace("  authentication:\n    superuser", "  name: n7\n  pg_rewind")
        .replace("    replication", "  replication")
    )
    config, warnings = read(text)
    assert (config.name, warnings) == ("n7", [])
    assert config.restapi.authentication is not None
    assert config.restapi.authentication.username == "me"
    assert config.restapi.authentication.password.get_secret_value() == "on:e"
    logins = config.postgresql.authentication
    assert (logins.superuser.username, logins.superuser.secret) == ("postgres", "s3cret-one")
    assert (logins.replication.username, logins.replication.secret) == ("replicator", "s3cret-two")


def test_only_the_replication_password_is_needed() -> None:
    one, two = ", password: s3cret-one", ", password: s3cret-two"
    config, warnings = read(MINIMAL.replace(one, ""))
    assert (config.postgresql.authentication.superuser.secret, warnings) == ("", [])
    superuser = "    superuser: {username: postgres, password: s3cret-one}\n"
    config, warnings = read(MINIMAL.replace(superuser, ""))
    assert config.postgresql.authentication.superuser.username == "postgres"
    assert [w.partition(":")[0] for w in warnings] == [f"{ROLES}.superuser.username"]
    assert read(MINIMAL.replace(two, ""))[1] == []
    _, (warning,) = read(MINIMAL.replace(one, "").replace(two, ""))
    assert warning.startswith(f"{ROLES}.replication: ") and "pgregent.key" in warning
    login = {"PATRONI_RESTAPI_USERNAME": "admin", "PATRONI_RESTAPI_PASSWORD": "s3cret"}
    config, found = check_config(MINIMAL.replace(two, ""), login)
    assert config is None
    assert found[0].key == f"{ROLES}.replication.password" and "pgregent.key" in found[0].text


def test_a_password_of_digits_is_text() -> None:
    config, warnings = read(MINIMAL.replace("s3cret-one", "123456"))
    assert (config.postgresql.authentication.superuser.secret, warnings) == ("123456", [])


def test_members_own_keys_may_stand_in_the_dynamic_configuration() -> None:
    shared = "bootstrap: {dcs: {postgresql: {callbacks: {on_start: /a}, use_unix_socket: on}}}\n"
    config, warnings = read(MINIMAL + shared)
    assert config.postgresql.callbacks.on_start == "/a"
    assert config.postgresql.use_unix_socket
    assert [text.partition(": ")[2][:26] for text in warnings] == [
        "read as postgresql.callbac",
        "read as postgresql.use_uni",
    ]
    config, _ = read(MINIMAL + "  callbacks: {on_start: /b}\n" + shared)
    assert config.postgresql.callbacks.on_start == "/b"


@pytest.mark.parametrize(
    "methods", ["[basebackup]", "basebackup", "{basebackup: {checkpoint: fast}}"]
)
def test_pg_basebackup_as_a_replica_method(methods: str) -> None:
    config, warnings = read(MINIMAL + f"  create_replica_methods: {methods}\n")
    assert config.postgresql.create_replica_methods == (ReplicaMethod(name="basebackup"),)
    assert warnings == []


def test_a_replica_method_is_a_section_with_a_command() -> None:
    own = "  create_replica_methods: [a, /b/c]\n  a: {command: x 'y z', no_params: 1, k: v}\n"
    expected = (
        ReplicaMethod(name="a", command=("x", "y z", "--k=v"), gets_parameters=False),
        ReplicaMethod(name="/b/c", command=("/b/c",)),
    )
    assert read(MINIMAL + own)[0].postgresql.create_replica_methods == expected
    shared = "bootstrap: {dcs: {postgresql: {create_replica_method: [a], a: {command: x, k: v}}}}\n"
    config, _ = read(MINIMAL + shared)
    assert config.postgresql.create_replica_methods == (
        ReplicaMethod(name="a", command=("x", "--k=v")),
    )
    for wrong in ("7", "[7]", "[a]\n  a: 7", '[a]\n  a: {command: "\'"}', "[a]\n  a: {command: 7}"):
        config, found = check_config(MINIMAL + f"  create_replica_methods: {wrong}\n")
        assert config is None, wrong
        assert [one.key for one in found] == ["postgresql.create_replica_methods"]


def test_recovery_conf_and_its_place_among_the_parameters() -> None:
    given = "{restore_command: a, recovery_min_apply_delay: 5, recovery_target_timeline: latest}"
    config, warnings = read(MINIMAL + f"  recovery_conf: {given}\n")
    dcs = config.bootstrap.dcs
    assert (config.restore_command(dcs), warnings) == ("a", [])
    assert config.server_parameters(dcs) == {"recovery_min_apply_delay": "5"}
    shared = "bootstrap: {dcs: {postgresql: {parameters: {restore_command: b}}}}\n"
    config, warnings = read(MINIMAL + shared)
    assert (config.restore_command(config.bootstrap.dcs), warnings) == ("b", [])
    _, warnings = read(MINIMAL + "  recovery_conf: {recovery_target_time: now}\n")
    assert warnings[0].startswith(f"postgresql.recovery_conf.recovery_target_time: {NO_EFFECT}")


def test_initdb_makes_a_cluster_where_the_method_has_no_command() -> None:
    for method in ("initdb", "barman"):
        _, warnings = read(MINIMAL + f"bootstrap: {{method: {method}}}\n")
        assert [w.split(": ")[:2] for w in warnings] == [["bootstrap.method", NO_EFFECT]]


RESTORE = "bootstrap: {{method: mine, mine: {{command: {}, colour: 1, recovery_conf: {}}}}}\n"


def test_a_command_that_restores_a_backup() -> None:
    recovery = "{recovery_target_time: 2026-12-18 16:52:00+01, recovery_target_action: shutdown}"
    config, warnings = read(MINIMAL + RESTORE.format("a b", recovery))
    found = config.bootstrap.method
    assert found is not None
    assert found.method.command == ("a", "b", "--colour=1")
    assert found.recovery == {"recovery_target_time": "2026-12-18 16:52:00+01:00"}
    key = "bootstrap.mine.recovery_conf.recovery_target_action"
    assert [w.split(": ")[:2] for w in warnings] == [[key, NO_EFFECT]]


@pytest.mark.parametrize(
    ("command", "recovery", "key", "text"),
    [
        ('"a \'b"', "{}", "command", "a command, as in `/a/script` (no closing quotation)"),
        ("a", "[b]", "recovery_conf", "found a list, expected a mapping"),
        ("a", "{recovery_target_tme: b}", "recovery_conf.recovery_target_tme", "one of the keys"),
        (
            "a",
            "{restore_command: [b]}",
            "recovery_conf.restore_command",
            "a string of one line, a number",
        ),
    ],
)
def test_errors_in_the_bootstrap_method_section(
    command: str, recovery: str, key: str, text: str
) -> None:
    """Before hours are spent on a backup that would then be recovered to another moment."""
    config, found = check_config(MINIMAL + RESTORE.format(command, recovery))
    assert config is None
    assert [one.key for one in found] == [f"bootstrap.mine.{key}"]
    assert text in found[0].text


def test_keys_may_be_directly_below_the_root() -> None:
    assert read("namespace: /\n" + MINIMAL)[0].namespace == ""


def test_the_last_duplicate_key_wins() -> None:
    config, warnings = read("scope: a\n" + MINIMAL)
    assert config.scope == "demo"
    (warning,) = warnings
    assert re.match("scope: .*line 1", warning)


def test_mappings_in_the_environment_may_lack_their_braces() -> None:
    environ = {
        "PATRONI_LOG_LOGGERS": "asyncio: WARNING, aiohttp.access: DEBUG",
        "PATRONI_RESTAPI_HTTP_EXTRA_HEADERS": "X-A: b",
    }
    config, found = check_config(MINIMAL, environ)
    assert config is not None, found
    assert config.log.loggers == {"asyncio": "warning", "aiohttp.access": "debug"}
    assert config.restapi.http_extra_headers == {"X-A": "b"}


def test_relative_paths_count_from_the_working_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    config, warnings = read(MINIMAL.replace("/srv/demo/data", "data/n1"))
    assert config.postgresql.data_dir == tmp_path / "data" / "n1"
    assert [one.split(": ")[:2] for one in warnings] == [["postgresql.data_dir", "found data/n1"]]


@pytest.mark.parametrize(
    ("section", "members"),
    [
        ("{host: a, port: 4001}", "http://a:4001"),
        ("{hosts: 'a,b:1', port: 4001}", "http://a:4001,http://b:1"),
        ("{hosts: [a, b], port: 4001}", "http://a:4001,http://b:4001"),
    ],
)
def test_the_port_of_etcds_members_may_stand_alone(section: str, members: str) -> None:
    config, _ = read(MINIMAL.replace("local: {path: /srv/demo/dcs.sqlite}", f"etcd: {section}"))
    assert config.etcd3 is not None
    assert config.etcd3.connect_string == members
