"""Tests which PostgreSQL parameters in a configuration are translated, dropped or warned about, and
whether the local or the cluster-wide value applies."""

import re

import pytest

from pgregent.common.utilities.parameter_names import CLUSTER_WIDE, MANAGED, NOT_ALTERED
from pgregent.member.config.load import check_config
from pgregent.member.config.parameters import merge, normalise, parameter_warnings
from pgregent.member.server.server_config import CLUSTER_PARAMETERS, FIXED_PARAMETERS
from tests.member.config.load_helpers import MINIMAL


def local(line: str) -> tuple[dict[str, str], list[str]]:
    config, found = check_config(MINIMAL + f"  parameters: {{{line}}}\n")
    assert config is not None, found
    return dict(config.postgresql.parameters), [f"{w.key}: {w.text}" for w in found]


def test_wal_keep_segments_becomes_wal_keep_size() -> None:
    parameters, warnings = local("wal_keep_segments: 8")
    assert parameters == {"wal_keep_size": "128MB"}
    assert len(warnings) == 1
    assert "using wal_keep_size: 128MB" in warnings[0]


def test_wal_keep_size_wins_over_segments() -> None:
    parameters, warnings = local("wal_keep_segments: 8, wal_keep_size: 1GB")
    assert parameters == {"wal_keep_size": "1GB"}
    assert len(warnings) == 1
    assert re.match(
        "postgresql.parameters.wal_keep_segments: ignored: .*wal_keep_size", warnings[0]
    )


def test_names_have_no_case() -> None:
    assert local("Work_Mem: 8MB")[0] == {"work_mem": "8MB"}
    config, found = check_config(MINIMAL + "  parameters: {Work_Mem: 8MB, work_mem: 1MB}\n")
    assert config is None
    assert "once" in found[0].text


@pytest.mark.parametrize("line", ["pg_stat_statements: {max: 1000}", "work mem: 8MB"])
def test_what_patroni_drops_is_dropped_with_a_warning(line: str) -> None:
    parameters, (warning,) = local(f"{line}, jit: off")
    assert parameters == {"jit": "off"}
    assert warning.startswith(f"postgresql.parameters.{line.partition(':')[0]}: ignored: ")


def test_managed_parameters_are_dropped_with_a_warning_if_they_differ() -> None:
    parameters, warnings = local("hot_standby: on, wal_log_hints: off, port: 5433")
    assert parameters == {}
    assert ["wal_log_hints" in w or "port" in w for w in warnings] == [True, True]
    assert re.match(r"postgresql.parameters.wal_log_hints: ignored: .*\bon\b", warnings[0])


def test_each_value_that_the_agent_writes_is_protected_from_other_sources() -> None:
    assert FIXED_PARAMETERS.keys() - MANAGED == {"full_page_writes"}
    assert CLUSTER_PARAMETERS.keys() == CLUSTER_WIDE | {"fsync", "synchronous_commit"}
    assert CLUSTER_PARAMETERS.keys() <= NOT_ALTERED
    assert {*FIXED_PARAMETERS, *MANAGED} - NOT_ALTERED == {
        "cluster_name",
        "wal_retrieve_retry_interval",
    }


@pytest.mark.parametrize("name", ["config_file", "data_directory", "hba_file", "ident_file"])
def test_a_file_location_is_ignored_with_a_warning(name: str) -> None:
    """In postgresql.conf, data_directory would lead pg_ctl and pg_rewind to another directory."""
    parameters, warnings = local(f"{name}: /elsewhere")
    assert (parameters, len(warnings)) == ({}, 1)


@pytest.mark.parametrize("name", ["hot_standby", "wal_log_hints"])
def test_what_patroni_lets_a_cluster_choose_is_always_on(name: str) -> None:
    """These are not cluster-wide, because not even the dynamic configuration sets them."""
    assert normalise({name: "off"}) == {}
    assert FIXED_PARAMETERS[name] == "on"


def test_local_parameters_win_except_cluster_wide_ones() -> None:
    dynamic = {"work_mem": "4MB", "max_connections": "100", "shared_buffers": "1GB"}
    merged = merge(dynamic, {"work_mem": "8MB", "max_connections": "500", "wal_level": "logical"})
    assert merged == {"work_mem": "8MB", "max_connections": "100", "shared_buffers": "1GB"}


@pytest.mark.parametrize("name", sorted(CLUSTER_WIDE))
def test_the_clusters_parameters_are_ignored_locally_with_a_warning(name: str) -> None:
    warnings = local(f"{name}: 7")[1]
    assert len(warnings) == 1
    assert f"postgresql.parameters.{name}: ignored" in warnings[0]
    assert parameter_warnings({name: 7}, local=False) == []


@pytest.mark.parametrize(
    ("command", "unsafe"),
    [
        ("test ! -f /a/%f && cp %p /a/%f", True),
        ("[ ! -f /a/%f ] && cp %p /a/%f", True),
        ("mkdir -p /a && test ! -e /a/%f && /bin/cp %p /a/%f", True),
        ("pgregent wal-archive push --archive /a %p", False),
        ("cp %p /a/%f", False),
    ],
)
def test_archive_commands(command: str, unsafe: bool) -> None:
    assert bool(parameter_warnings({"archive_command": command}, local=True)) == unsafe


def test_md5_is_warned_about_where_it_stands() -> None:
    lines = ("host all all 10.0.0.0/8 md5", "host all md5 10.0.0.0/8 reject # md5")
    hba = "  pg_hba:\n" + "".join(f"  - '{line}'\n" for line in lines)
    config, found = check_config(MINIMAL + hba)
    assert config is not None
    assert config.postgresql.pg_hba[0].endswith("md5")
    assert "password_encryption" not in config.server_parameters(config.bootstrap.dcs)
    assert [(w.line, w.key) for w in found] == [(12, "postgresql.pg_hba.0")]


def test_the_first_pg_hba_that_is_given_counts() -> None:
    sections = ("  pg_hba: [a]\n", "    postgresql: {pg_hba: [b]}\n", "  pg_hba: [c]\n")
    for given in range(4):
        own, dcs, bootstrap = (text if i >= given else "" for i, text in enumerate(sections))
        text = MINIMAL + own + "bootstrap:\n" + ("  dcs:\n" + dcs if dcs else "") + bootstrap
        config, found = check_config(text)
        assert config is not None, found
        expected = (("a",), ("b",), (), ())[given]
        assert config.server_hba(config.bootstrap.dcs) == expected


@pytest.mark.parametrize("value", ["off", "local", "remote_write", "'off'", "0"])
def test_weak_synchronous_commit_is_ignored(value: str) -> None:
    parameters, warnings = local(f"synchronous_commit: {value}")
    assert parameters == {}
    assert len(warnings) == 1
    assert warnings[0].startswith("postgresql.parameters.synchronous_commit: ")
    assert local("synchronous_commit: remote_apply") == ({"synchronous_commit": "remote_apply"}, [])


def test_the_servers_log_files_are_the_operators() -> None:
    given = {"log_directory": "/a", "logging_collector": "on", "log_filename": "b"}
    assert local("log_directory: /a, logging_collector: on, log_filename: b") == (given, [])
