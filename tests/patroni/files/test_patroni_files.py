"""Loads configuration files of Patroni's users, and compares the results with a stored table.

`python -m tests.patroni.files.test_patroni_files` regenerates the table.
"""

import json
import re
import textwrap
from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.member.agent.settings import build_server_config, initial_dynamic_config
from pgregent.member.config.load import check_config
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.yaml_document import Finding
from pgregent.member.server.datadir.preflight import (
    check_members_login,
    check_own_login,
    check_parameters,
    check_replication,
)
from pgregent.postgres.connections.sql import Server

FILES = Path(__file__).parent / "patroni"
NAMES = sorted(file.stem for file in FILES.glob("*.yml"))

TABLE = """
003 accepted: etcd shared.parameters.wal_keep_segments bootstrap.pg_hba bootstrap.users
006 accepted: bootstrap.pg_hba watchdog.safety_margin
009 accepted: etcd bootstrap.dcs.check_timeline shared.logging_collector shared.log_destination
    bootstrap.pg_hba bootstrap.method bootstrap.pgbackrest postgresql.use_pg_rewind
    postgresql.remove_data_directory_on_diverged_timelines postgresql.logging_collector
    postgresql.log_destination postgresql.authentication.superuser.username
    postgresql.authentication.replication postgresql.parameters.synchronous_commit
    postgresql.parameters.synchronous_standby_names
012 accepted: postgresql.parameters.unix_socket_directories bootstrap.postgresql bootstrap.pg_hba
015 accepted: bootstrap.users bootstrap.admin postgresql.parameters.unix_socket_directories
018 accepted: shared.remove_data_directory_on_rewind_failure
    shared.remove_data_directory_on_diverged_timelines shared.parameters.listen_addresses
    bootstrap.dcs.pg_hba bootstrap.users
021 accepted
024 accepted: etcd bootstrap.pg_hba bootstrap.users postgresql.connect_address
    postgresql.parameters.max_connections
027 accepted: log.loggers.patroni.postmaster bootstrap.dcs.check_timeline shared.parameters.port
    shared.pg_hba bootstrap.users watchdog.safety_margin
030 accepted: etcd shared.callbacks bootstrap.pg_hba bootstrap.users
033 accepted: consul.host bootstrap.users postgresql.pg_hba
036 accepted: shared.parameters.wal_keep_segments bootstrap.pg_hba bootstrap.users
    postgresql.use_slots postgresql.parameters.unix_socket_directories
    postgresql.parameters.max_wal_senders
039 accepted: shared.pg_hba
042 refused: raft
045 accepted: etcd initdb pg_hba postgresql.pg_rewind postgresql.pg_hba postgresql.admin
048 accepted: postgresql.authentication.superuser.username bootstrap.users bootstrap.pg_hba
051 accepted: etcd bootstrap.users postgresql.pg_hba
054 accepted: bootstrap.pg_hba bootstrap.users postgresql.pg_hba
057 accepted: restapi.metrics postgresql.pg_hba etcd
060 refused: raft
063 accepted: postgresql.pg_hba
066 accepted: initdb pg_hba users
069 accepted: etcd bootstrap.pg_hba bootstrap.users watchdog.safety_margin
072 accepted: etcd bootstrap.dcs.use_pg_rewind bootstrap.pg_hba bootstrap.users
    postgresql.authentication.superuser.parameters
    postgresql.authentication.superuser.unix_socket_directories
075 accepted: restapi.username restapi.password etcd shared.pg_hba
    shared.parameters.synchronous_commit postgresql.parameters.unix_socket_directories
078 accepted: etcd bootstrap.pg_hba bootstrap.users postgresql.parameters.unix_socket_directories
081 refused: citus
084 accepted: shared.stop_graceful postgresql.listen postgresql.connect_address postgresql.pg_hba
087 accepted: watchdog.safety_margin bootstrap.method bootstrap.dcs.maximum_lag_on_syncnode
    bootstrap.dcs.failsafe_mode bootstrap.dcs.pg_version bootstrap.dcs.pg_cluster
    bootstrap.dcs.pg_shard bootstrap.dcs.pg_group shared.remove_data_directory_on_rewind_failure
    postgresql.use_pg_rewind postgresql.remove_data_directory_on_rewind_failure
    postgresql.remove_data_directory_on_diverged_timelines postgresql.pgbackrest
090 accepted: kubernetes.bypass_api_service kubernetes.use_endpoints kubernetes.pod_ip
    bootstrap.pg_hba
093 accepted: etcd shared.parameters.hot_standby shared.parameters.wal_keep_segments
    shared.parameters.archive_timeout shared.parameters.archive_command bootstrap.pg_hba
    bootstrap.users postgresql.parameters.port postgresql.parameters.synchronous_commit
    watchdog.safety_margin
096 accepted: bootstrap.pg_hba
099 accepted: shared.wal_level shared.hot_standby shared.max_wal_senders
    shared.max_replication_slots shared.wal_log_hints shared.archive_mode shared.archive_timeout
    shared.archive_command bootstrap.pg_hba postgresql.synchronous_mode
    postgresql.logging_collector postgresql.log_directory postgresql.log_filename
102 accepted: shared.parameters.unix_socket_directories bootstrap.pg_hba bootstrap.users
    postgresql.parameters.wal_level postgresql.parameters.max_connections
    postgresql.parameters.archive_mode postgresql.parameters.unix_socket_directories
105 accepted: PATRONI_approle_PASSWORD shared.parameters.wal_keep_segments bootstrap.pg_hba etcd
    postgresql.parameters.unix_socket_directories
108 accepted: bootstrap.method postgresql.remove_data_directory_on_rewind_failure
    postgresql.remove_data_directory_on_diverged_timelines watchdog.safety_margin
111 accepted: bootstrap.pg_hba postgresql.parameters.unix_socket_directories
async-absent accepted
env-hosts-beside-host accepted: etcd3.host
etcd-section accepted: etcd
hba-bootstrap-lockout accepted
initdb-auth accepted: bootstrap.initdb
listen-ipv6-list accepted
listen-no-port accepted
log-file-num accepted
method-initdb accepted: bootstrap.method
removed-parameter accepted
replica-methods-basebackup accepted
superuser-peer accepted
unix-socket-check accepted
users-remark accepted: bootstrap.users
"""
"""For each file: whether it is accepted, and the keys with a warning or an error. `shared` stands
for `bootstrap.dcs.postgresql`."""


def read(name: str) -> tuple[AgentConfig | None, tuple[Finding, ...]]:
    environment = FILES / f"{name}.env.json"
    given = environment.read_text() if environment.exists() else "{}"
    environ: dict[str, str] = json.loads(given)
    return check_config((FILES / f"{name}.yml").read_text(), environ)


def outcome(name: str) -> str:
    """The file's row of the table."""
    config, found = read(name)
    keys = " ".join(dict.fromkeys(map(short, found)))
    row = f"{name} {'refused' if config is None else 'accepted'}: {keys}".rstrip(": ")
    return textwrap.fill(row, 98, subsequent_indent="    ", break_on_hyphens=False)


def short(finding: Finding) -> str:
    key = finding.key or finding.variable
    return re.sub(r"\.\d+$", "", key).replace("bootstrap.dcs.postgresql", "shared")


@pytest.mark.parametrize("name", NAMES)
def test_the_result_matches_the_table(name: str) -> None:
    rows = re.split(r"\n(?! )", TABLE.strip())
    assert outcome(name) in rows


@pytest.mark.parametrize("name", NAMES)
def test_the_agent_and_the_members_can_log_in(name: str) -> None:
    """An agent would not start otherwise."""
    config, _ = read(name)
    if config is not None:
        server = build_server_config(config, initial_dynamic_config(config), Path("/"), None)
        check_own_login(server)
        check_members_login(server)
        check_replication(server)
        check_parameters(server.parameters)


def test_the_agent_connects_to_an_ipv6_address_in_a_list() -> None:
    config, _ = read("listen-ipv6-list")
    assert config is not None
    server = build_server_config(config, config.bootstrap.dcs, Path("/"), None)
    assert (server.listen_host, server.local) == ("::1,10.20.0.11", Server("::1", 5432))


def test_a_replication_password_is_required_if_pg_hba_needs_one() -> None:
    text = re.sub(r"(replicator \S+) trust", r"\1 md5", (FILES / "009.yml").read_text())
    config, _ = check_config(text)
    assert config is not None
    with pytest.raises(Refused, match="pg_hba requires a password for replicator"):
        check_own_login(
            build_server_config(config, initial_dynamic_config(config), Path("/"), None)
        )


def test_the_table_has_no_other_files() -> None:
    assert re.findall(r"^[\w-]+", TABLE, re.MULTILINE) == NAMES


if __name__ == "__main__":
    print("\n".join(map(outcome, NAMES)))
