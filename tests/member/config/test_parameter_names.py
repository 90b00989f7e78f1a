"""Tests which of PostgreSQL's parameters may differ between members."""

import pytest

from pgregent.common.utilities.parameter_names import CLUSTER_WIDE, belongs_to_host, is_tuning

OF_HOST = """
    data_directory hba_file external_pid_file listen_addresses Port unix_socket_directories
    ssl_cert_file ssl_ca_file ssl_passphrase_command krb_server_keyfile log_directory cluster_name
    stats_temp_directory primary_conninfo recovery_min_apply_delay synchronous_standby_names
"""
TUNING = """
    shared_buffers Work_Mem maintenance_work_mem effective_cache_size random_page_cost io_method
    max_wal_size autovacuum_max_workers max_parallel_workers log_min_duration_statement jit
    hot_standby_feedback track_io_timing pg_stat_statements.max
"""
FOR_CLIENTS = """
    DateStyle TimeZone search_path statement_timeout lc_messages ssl ssl_min_protocol_version
    shared_preload_libraries archive_command archive_timeout max_slot_wal_keep_size autovacuum
    track_counts max_logical_replication_workers synchronous_commit temp_file_limit
    cron.database_name app.unit_cost log_shipper.target ssl_audit.level added_in_a_later_version
"""


@pytest.mark.parametrize("name", OF_HOST.split())
def test_addresses_paths_and_the_role_belong_to_a_host(name: str) -> None:
    assert belongs_to_host(name)
    assert not is_tuning(name)


@pytest.mark.parametrize("name", TUNING.split())
def test_tuning_is_compared_but_harmless(name: str) -> None:
    assert is_tuning(name)
    assert not belongs_to_host(name)


@pytest.mark.parametrize("name", [*FOR_CLIENTS.split(), *sorted(CLUSTER_WIDE)])
def test_everything_else_must_be_equal(name: str) -> None:
    assert not is_tuning(name)
    assert not belongs_to_host(name)
