"""The groups of PostgreSQL's parameters that pgregent treats specially.

Every other list of such parameters is made from these groups, so a new parameter is added only
here. All names are in lower case. docs/configuration.md describes who may set which.
"""

import re
from collections.abc import Mapping

# --- equal on all members ----------------------------------------------------------------------

STANDBY_MINIMUMS = frozenset(
    {"max_connections", "max_locks_per_transaction", "max_prepared_transactions"}
    | {"max_wal_senders", "max_worker_processes"}
)
"""A hot standby needs values that are at least as high as its primary's."""
LIMITS = STANDBY_MINIMUMS | {"max_replication_slots"}
"""A higher value serves all clients that a lower one does."""
CLUSTER_WIDE = LIMITS | {"track_commit_timestamp", "wal_level"}
"""Any member may become the primary, so only the dynamic configuration sets these."""

# --- a host's own ------------------------------------------------------------------------------

FILE_LOCATIONS = frozenset({"config_file", "data_directory", "hba_file", "ident_file"})
"""The agent passes these on PostgreSQL's command line."""
HOST_FILES: Mapping[str, str] = {
    "hosts_file": "pg_hosts.conf",
    "krb_server_keyfile": "",
    "ssl_cert_file": "server.crt",
    "ssl_key_file": "server.key",
}
"""The files that identify a host to its clients, so that another member's do not work. The values
are PostgreSQL's defaults in the data directory."""
SOCKETS = "unix_socket_directories"
_ADDRESS = frozenset({"listen_addresses", "port"})


def is_address_or_tls(name: str) -> bool:
    """Whether this parameter describes a host's addresses, configuration files or TLS. A restore
    does not take such a value from a backup."""
    name = name.lower()
    has_prefix = name.startswith(("ssl_", "unix_socket_")) and "." not in name
    return has_prefix or name in {"ssl", *_ADDRESS, *FILE_LOCATIONS, *HOST_FILES}


# --- set by the agent --------------------------------------------------------------------------

ROLE = frozenset(
    {"primary_conninfo", "primary_slot_name", "recovery_target_timeline", "restore_command"}
    | {"synchronous_standby_names"}
)
"""These change with the member's role, while its server runs."""
RECOVERY_TARGETS = frozenset(
    {"recovery_target", "recovery_target_inclusive", "recovery_target_lsn"}
    | {"recovery_target_name", "recovery_target_time", "recovery_target_xid"}
)
"""These say where recovery stops."""
_RELIED_ON = (
    ROLE
    | RECOVERY_TARGETS
    | FILE_LOCATIONS
    | _ADDRESS
    | {"promote_trigger_file", "recovery_end_command", "recovery_target_action"}
    | {"hot_standby", "restart_after_crash", "wal_log_hints"}
)
"""With another value, the agent could not find, rewind or safely promote its server."""
MANAGED = _RELIED_ON | {"cluster_name", "wal_retrieve_retry_interval"}
"""The agent sets these itself, and ignores their values in `postgresql.parameters`."""
NOT_ALTERED = (
    _RELIED_ON | CLUSTER_WIDE | {SOCKETS, "fsync", "full_page_writes", "synchronous_commit"}
)
"""ALTER SYSTEM must not override these. The agent checks the configured values of those that are
not MANAGED: a socket in the data directory breaks pg_rewind, and the others can lose commits."""

ARCHIVER = ("archive_command", "archive_library")
"""These archive the WAL. They may contain a password, and a member's paths."""
RECOVERY_CONF = ("restore_command", "archive_cleanup_command", "recovery_min_apply_delay")
"""The keys of `recovery_conf` that are used. The agent sets the rest, as Patroni does."""

# --- what may differ between members -----------------------------------------------------------

_TLS_POLICY = frozenset(
    {"ssl", "ssl_ciphers", "ssl_ecdh_curve", "ssl_groups", "ssl_prefer_server_ciphers", "ssl_sni"}
    | {"ssl_max_protocol_version", "ssl_min_protocol_version", "ssl_tls13_ciphers"}
)
"""Unlike the files of TLS, these decide which clients can connect."""
_OF_HOST = (
    MANAGED
    | {*RECOVERY_CONF, "synchronized_standby_slots"}
    | {"external_pid_file", "log_directory", "stats_temp_directory"}
    | {"bonjour", "bonjour_name", "event_source", "syslog_ident"}
)
OF_SITE = frozenset(
    {"archive_mode", "archive_timeout", "fsync", "full_page_writes", "sync_replication_slots"}
    | {"idle_replication_slot_timeout", "max_slot_wal_keep_size"}
)
"""These concern a cluster's own archive, disks and slots, and not its clients. So a standby cluster
does not need its upstream's values."""
_TUNING_GROUPS = {
    "memory": r"""
        \w+_buffers | \w*work_mem | hash_mem_multiplier | huge_pages | huge_page_size
        | max_stack_depth | \w*shared_memory_type | min_dynamic_shared_memory
        | effective_cache_size | gin_pending_list_limit""",
    "disks": r"""
        io_\w+ | \w+_io_concurrency | \w+_flush_after | bgwriter_\w+ | file_(copy|extend)_method
        | max_files_per_process | recovery_init_sync_method""",
    "WAL": r"""
        checkpoint_\w+ | commit_(delay|siblings) | m(ax|in)_wal_size | recovery_prefetch
        | wal_(compression|decode_buffer_size|init_zero|keep_size|recycle|skip_threshold)
        | wal_(sync_method|writer_delay)""",
    "workers": r"""
        max_parallel_\w+ | parallel_leader_participation | max_sync_workers_per_subscription""",
    "planner": r"""
        enable_\w+ | \w+_cost | geqo\w* | jit\w* | \w+_collapse_limit | min_parallel_\w+
        | constraint_exclusion | cursor_tuple_fraction | default_statistics_target
        | min_eager_agg_group_size | plan_cache_mode | recursive_worktable_factor""",
    "vacuum": r"autovacuum_\w+ | vacuum_\w+",
    "standbys": r"""
        hot_standby_feedback | max_standby_\w+_delay | wal_receiver_\w+ | wal_sender_\w*timeout""",
    "network": r"tcp_\w+ | client_connection_check_interval",
    "logging": r"""
        log_\w+ | logging_collector | syslog_\w+ | debug_(print_\w+|pretty_print)
        | update_process_title""",
    "statistics": r"""
        track_(activit\w+|functions|\w+_timing) | compute_query_id | stats_fetch_consistency
        | timing_clock_source""",
    "extensions": r"""
        (auto_explain|pg_prewarm|pg_stat_statements)\.\w+ | timescaledb\.last_tuned\w*""",
}
_TUNING = re.compile("|".join(_TUNING_GROUPS.values()), re.VERBOSE)


def belongs_to_host(name: str) -> bool:
    """Whether each member has a value of its own: an address, a path, a file of TLS, or what the
    agent sets for the member's role. Such a value is neither compared nor copied to others."""
    name = name.lower()
    return name in _OF_HOST or (is_address_or_tls(name) and name not in _TLS_POLICY)


def is_tuning(name: str) -> bool:
    """Whether this parameter changes only a server's speed, its use of resources or its log. Any
    other, also an unknown one, may change what clients get."""
    return not belongs_to_host(name) and _TUNING.fullmatch(name.lower()) is not None
