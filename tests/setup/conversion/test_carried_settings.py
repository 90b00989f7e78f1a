"""Where the settings of a plain server go, and which of them cannot stay."""

from collections.abc import Mapping

import pytest

from pgregent.core.errors import Refused
from pgregent.member.server.server_config import cluster_defaults
from pgregent.setup.conversion.changes import CONVERSION, change, lacking, name_of, refuse_obstacles
from pgregent.setup.conversion.settings import Carried, Usage, carry_settings

UNLIMITED = {"max_slot_wal_keep_size": "-1"}
BACKREST = {"archive_mode": "on", "archive_command": "pgbackrest archive-push %p"}


def carry(
    server: Mapping[str, str],
    shared: Mapping[str, str] = {},
    own: Mapping[str, str] = {},
    usage: Usage | None = None,
) -> Carried:
    defaults = cluster_defaults(15)
    return carry_settings(server, shared=shared, own=own, defaults=defaults, usage=usage or Usage())


def to_accept(carried: Carried) -> list[str]:
    return [name_of(one.kind) for one in CONVERSION.blocking(carried.changes)]


def said(carried: Carried) -> str:
    return "\n".join(change.text for change in carried.changes)


def test_the_servers_settings_become_the_clusters() -> None:
    server = {"datestyle": "ISO, DMY", "work_mem": "32MB", "pg_stat_statements.max": "9000"}
    carried = carry(server, shared={"work_mem": "8MB", "jit": "off"})
    assert carried.dynamic == {**server, "jit": "off", **UNLIMITED}
    assert not carried.in_file and not to_accept(carried)
    assert "jit becomes off" in said(carried) and "work_mem" not in said(carried)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("app.jwt", "hush"),
        ("app.pin", "1234"),
        ("archive_command", "sshpass -p correcthorse scp %p backup:%f"),
        ("archive_command", "cp %p /a/%f && KEY=correcthorse upload %p"),
        ("cron.host", "hush"),
        ("ssl_passphrase_command", "echo hush"),
        ("archive_command", "curl -T %p https://me:hush@example.com/"),
        ("search_path", "j\udcf6rg"),
        ("ssl_ca_file", "/etc/ca.crt"),
        ("ssl", "on"),
        ("log_directory", "/logs"),
    ],
)
def test_secrets_and_a_hosts_files_stay_out_of_the_dcs(name: str, value: str) -> None:
    carried = carry({name: value}, shared={name: "other"} if "." in name else {})
    assert (carried.in_file, carried.dynamic) == ({name: value}, UNLIMITED)
    assert value not in said(carried).split()


def test_a_command_without_a_secret_is_shared() -> None:
    server = {"archive_mode": "on", "archive_command": "cp %p /archive/%f"}
    assert carry(server).dynamic == {**server, **UNLIMITED}


@pytest.mark.parametrize(
    ("name", "before", "after", "is_noticed"),
    [
        ("statement_timeout", None, "5s", True),
        ("datestyle", "ISO, DMY", "ISO, MDY", True),
        ("unix_socket_directories", "/a, /b", "/a", True),
        ("unix_socket_directories", "/a", "/b, /a", False),
        ("shared_buffers", "1GB", "2GB", False),
        ("ssl_cert_file", "/a", "/b", False),
    ],
)
def test_the_members_file_changes_nothing_for_clients_unasked(
    name: str, before: str | None, after: str, is_noticed: bool
) -> None:
    carried = carry({name: before} if before else {}, own={name: after})
    assert to_accept(carried) == [name] * is_noticed


def test_what_the_agent_sets_is_left_behind() -> None:
    names = ("port", "data_directory", "external_pid_file", "full_page_writes", "restore_command")
    carried = carry(dict.fromkeys(names, "x"))
    assert (carried.dynamic, carried.in_file) == (UNLIMITED, {})
    assert "recovery_conf" in said(carried) and "recovery_conf" not in said(carry({}))


def test_the_members_own_parameters_win_and_are_named() -> None:
    server = {"ssl": "true", "ssl_cert_file": "/old", "app.jwt": "old"}
    carried = carry(server, own={"ssl": "on", "ssl_cert_file": "/new", "app.jwt": "hush"})
    assert not carried.in_file
    assert "ssl_cert_file becomes /new" in said(carried) and "ssl becomes" not in said(carried)
    assert "app.jwt becomes" in said(carried) and "hush" not in said(carried)
    assert "max_connections" not in said(carry({}, own={"max_connections": "5"})), "it is ignored"


@pytest.mark.parametrize(
    ("server", "shared", "result"),
    [
        ("300", "200", "300"),
        ("150", "200", "200"),
        (None, "200", "200"),
        (None, "100", "100"),
        (None, "50", None),
        ("20", None, "20"),
        (None, None, None),
    ],
)
def test_no_limit_is_lowered(server: str | None, shared: str | None, result: str | None) -> None:
    given = [{"max_connections": one} if one else {} for one in (server, shared)]
    carried = carry(*given)
    assert carried.dynamic.get("max_connections") == result
    assert ("max_connections rises" in said(carried)) == (result == "200")


def test_slots_keep_as_much_wal_as_before() -> None:
    shared = {"max_slot_wal_keep_size": "10GB"}
    assert carry({}, shared).dynamic == UNLIMITED
    assert carry({"max_slot_wal_keep_size": "1TB"}, shared).dynamic != shared


def test_the_members_get_slots_and_senders_of_their_own() -> None:
    server = {"max_wal_senders": "0", "max_replication_slots": "50"}
    assert carry(server).dynamic == {**server, "max_wal_senders": "10", **UNLIMITED}
    dynamic = carry({}, usage=Usage(consumers=8)).dynamic
    assert (dynamic["max_wal_senders"], dynamic["max_replication_slots"]) == ("18", "18")


@pytest.mark.parametrize("usage", [Usage(consumers=1), Usage(has_subscriptions=True)])
def test_existing_replication_keeps_its_timeouts(usage: Usage) -> None:
    carried = carry({"wal_receiver_timeout": "5min"}, usage=usage)
    timeouts = [carried.dynamic[f"wal_{side}_timeout"] for side in ("sender", "receiver")]
    assert timeouts == ["60s", "5min"]
    assert "wal_sender_timeout" not in said(carried) and "wal_sender_timeout" in said(carry({}))


@pytest.mark.parametrize(
    ("server", "shared", "result"),
    [
        ("minimal", None, None),
        ("minimal", "logical", "logical"),
        ("replica", "logical", "logical"),
        ("logical", "replica", "logical"),
    ],
)
def test_wal_level_only_rises(server: str, shared: str | None, result: str | None) -> None:
    carried = carry({"wal_level": server}, {"wal_level": shared} if shared else {})
    assert carried.dynamic.get("wal_level") == result and not to_accept(carried)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("fsync", "false"),
        ("synchronous_commit", "local"),
        ("synchronous_standby_names", "old"),
        ("synchronized_standby_slots", "old"),
    ],
)
def test_a_setting_that_cannot_stay_needs_consent(name: str, value: str) -> None:
    carried = carry({name: value})
    assert to_accept(carried) == [name] and name not in {**carried.dynamic, **carried.in_file}


def test_safe_values_of_those_settings_stay() -> None:
    server = {"fsync": "on", "synchronous_commit": "remote_apply"}
    carried = carry({**server, "synchronous_standby_names": ""})
    assert carried.dynamic == {**server, **UNLIMITED} and not to_accept(carried)


@pytest.mark.parametrize(
    ("server", "names"),
    [
        ({"archive_mode": "on", "archive_command": "cp"}, ["archive_command"]),
        ({"archive_mode": "always", "archive_library": "lib"}, ["archive_library"]),
        ({"archive_mode": "off", "archive_command": "cp"}, []),
        ({"archive_mode": "on", "archive_command": ""}, []),
        (BACKREST, []),
    ],
)
def test_new_archiving_needs_consent_to_replace_a_working_one(
    server: dict[str, str], names: list[str]
) -> None:
    carried = carry(server, BACKREST)
    assert carried.dynamic == {**BACKREST, **UNLIMITED} and to_accept(carried) == names


def test_another_archive_command_does_not_turn_archiving_off() -> None:
    carried = carry(
        {"archive_mode": "on", "archive_command": "old"}, own={"archive_command": "new"}
    )
    assert carried.dynamic == {"archive_mode": "on", **UNLIMITED}


def test_only_a_change_that_needs_consent_and_has_none_stops() -> None:
    changes = [change("one"), change("two", "port"), change("three", "datestyle")]
    with pytest.raises(Refused) as refusal:
        refuse_obstacles("stopped:", changes, ["DateStyle"])
    _, line = str(refusal.value).splitlines()
    assert "two" in line and "--accept port" in line
    refuse_obstacles("stopped:", changes, ["DateStyle", "port"])


def test_no_name_of_a_change_overrides_what_a_host_lacks() -> None:
    (lack,) = lacking(["no room"])
    with pytest.raises(Refused):
        refuse_obstacles("stopped:", [lack], [lack.kind])
