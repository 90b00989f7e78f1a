"""GET /metrics: Prometheus' text format, with Patroni's names and pgregent's own.

No client library is used: Patroni's counters do not end in _total, as libraries require.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict
from itertools import accumulate

from pgregent import __version__
from pgregent.common.manual.references import manual_url
from pgregent.core.failover.damping import is_damped
from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.reasons import code_of
from pgregent.core.reports.tolerance import silence_timeout
from pgregent.core.types.observation import PgState
from pgregent.member.api.alert_texts import PUBLIC_KINDS, alert_texts, alerting_kinds
from pgregent.member.api.node import Node, is_silent
from pgregent.member.api.patroni_documents import COMPATIBLE_VERSION
from pgregent.member.health.finding_kinds import KINDS
from pgregent.member.health.verdict import Condition, verdict
from pgregent.member.stalls.decisions.record import BUCKETS, KEPT_DAYS, Summary
from pgregent.member.stalls.recorder import Totals

STATES = {
    "initializing new cluster": 0,
    "creating replica": 4,
    "running": 5,
    "starting": 6,
    "start failed": 8,
    "stopping": 11,
    "stopped": 12,
    "crashed": 14,
}
"""Patroni's numeric state codes; "unknown" has none."""

PROBLEMS = {name: f"1 if {kind.summary}." for name, kind in KINDS.items() if kind.has_gauge}
"""The help text of the gauge pgregent_KIND, for each kind of problem."""

Metric = tuple[str, str, str, str | float]
"""Name, type, help, value."""
Family = tuple[str, str, Iterable[tuple[Mapping[str, str], float]]]
"""A gauge with further labels: its name, its help, and the labels and value of each series."""


def render(node: Node) -> str:
    """Return all metrics in Prometheus' text format. Metrics with an unknown value are omitted."""
    labels = f'{{scope="{node.scope}",name="{node.state.me.name}"}}'
    lines: list[str] = []
    for metrics in (_patroni, _positions, _cluster, _own, _history, _backups, _problems):
        for name, kind, help_text, value in metrics(node):
            lines += [f"# HELP {name} {help_text}", f"# TYPE {name} {kind}"]
            lines.append(f"{name}{labels} {value if isinstance(value, str) else _number(value)}")
    for name, help_text, series in _families(node):
        samples = [f"{name}{labels[:-1]}{_labels(more)}}} {_number(n)}" for more, n in series]
        if samples:
            lines += [f"# HELP {name} {help_text}", f"# TYPE {name} gauge", *samples]
    if node.stalls is not None:
        lines += _stall_histogram(node, node.stalls.totals, labels)
    return "\n".join(lines) + "\n"


def _stall_histogram(node: Node, totals: Mapping[str, Totals], labels: str) -> Iterator[str]:
    name = "pgregent_stall_seconds"
    yield f"# HELP {name} The member's stalls that this agent has seen since it started."
    yield f"# TYPE {name} histogram"
    for member in sorted({node.state.me.name, *node.state.peers}):
        own = totals.get(member, Totals())
        of_member = labels[:-1] + _labels({"member": member})
        bounds = (*(f"{bound}" for bound in BUCKETS), "+Inf")
        for bound, count in zip(bounds, accumulate(own.counts), strict=True):
            yield f'{name}_bucket{of_member},le="{bound}"}} {count}'
        yield f"{name}_sum{of_member}}} {_number(own.seconds)}"
        yield f"{name}_count{of_member}}} {sum(own.counts)}"


def _recorded_stalls(summary: Summary) -> Iterator[Family]:
    def longest(member: str) -> float:
        return max((one.seconds for one in summary.longest if one.member == member), default=0.0)

    yield (
        "pgregent_longest_stall_seconds",
        f"The member's longest stall that this agent has seen in {KEPT_DAYS} days; 0 if none.",
        (({"member": member}, longest(member)) for member in summary.watched),
    )
    yield (
        "pgregent_stalls_watched_seconds",
        f"For how long this agent has watched the member for stalls in {KEPT_DAYS} days.",
        (({"member": member}, seconds) for member, seconds in summary.watched.items()),
    )


def _families(node: Node) -> Iterator[Family]:
    manual = manual_url(node.state.settings.api_url)
    yield (
        "pgregent_certificate_expiry_timestamp_seconds",
        "When the next certificate in the setting's file expires.",
        (({"setting": setting}, at) for setting, at in node.certificate_expiry.items()),
    )
    yield (
        "pgregent_finding",
        "1 for each finding of the last checks; pgregent doctor has its text.",
        ((asdict(one), 1) for one in node.checks.findings),
    )
    found = sorted({one.kind for one in node.checks.findings} & KINDS.keys())
    yield (
        "pgregent_finding_wait_seconds",
        "How long a finding of this kind must last before it raises an alert.",
        (({"kind": kind}, KINDS[kind].minutes * 60) for kind in found),
    )
    yield (
        "pgregent_finding_info",
        "The texts of the alert about each kind of finding that could raise one now.",
        ((texts, 1) for texts in alert_texts(alerting_kinds(node), manual)),
    )
    yield (
        "pgregent_finding_ignored",
        "1 for each kind in pgregent.doctor.ignore, except the private ones.",
        (({"kind": kind}, 1) for kind in sorted(PUBLIC_KINDS.keys() & node.ignored_kinds)),
    )
    yield (
        "pgregent_peer_up",
        "1 if this agent gets heartbeats from the member.",
        (({"member": r.incarnation.name}, not is_silent(node.state, r)) for r in node.peer_records),
    )
    if node.stalls is not None:
        yield from _recorded_stalls(node.stalls.summary())
    yield "pgregent_info", "Version of pgregent.", [({"version": __version__}, 1)]
    yield (
        "pgregent_manual_info",
        "Where this agent serves the manual, for the alerts' addresses.",
        [({"url": manual}, 1)],
    )


def _labels(labels: Mapping[str, str]) -> str:
    """Format further labels. Prometheus takes an empty one for a missing one."""
    return "".join(f',{key}="{_escaped(value)}"' for key, value in labels.items())


def _escaped(value: str) -> str:
    return value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")


def _number(value: float) -> str:
    if value == float("inf"):
        return "+Inf"
    return str(int(value)) if value == int(value) else f"{value:.3f}"


def _version(version: str) -> str:
    return "".join(part.zfill(2) for part in version.split("."))


def _patroni(node: Node) -> Iterator[Metric]:
    running = node.pg_state == "running"
    state = node.pg_state
    replica = running and node.role == "replica"
    sync = node.is_synchronous and node.synchronous_mode == "on"
    quorum = node.is_synchronous and not sync
    version = _version(COMPATIBLE_VERSION)
    yield "patroni_version", "gauge", "Patroni version that this API emulates.", version
    yield "patroni_postgres_running", "gauge", "1 if PostgreSQL is running.", running
    if running and (started_at := node.state.postgres.started_at):
        help_text = "Start time of PostgreSQL, in seconds since the epoch."
        yield "patroni_postmaster_start_time", "gauge", help_text, started_at
    if running and (server_version := node.server_version()) is not None:
        help_text = "PostgreSQL version as a number, such as 150004."
        yield "patroni_postgres_server_version", "gauge", help_text, server_version
    yield "patroni_primary", "gauge", "1 if this member accepts writes.", node.serving
    leads = running and node.is_standby_leader
    yield "patroni_standby_leader", "gauge", "1 if this member leads a standby cluster.", leads
    yield "patroni_replica", "gauge", "1 if PostgreSQL is running as a standby.", replica
    yield "patroni_sync_standby", "gauge", "1 if this member is a synchronous standby.", sync
    yield "patroni_quorum_standby", "gauge", "1 if this member is a quorum standby.", quorum
    if state in STATES:
        yield "patroni_postgres_state", "gauge", "Patroni's code for the state.", STATES[state]
    settings = node.state.settings
    priority = 0 if settings.nofailover else settings.priority
    waits = bool(node.current_pending_restart)
    yield "patroni_pending_restart", "gauge", "1 if PostgreSQL needs a restart.", waits
    help_text = "The tag failover_priority; 0 if this member must not be promoted."
    yield "patroni_failover_priority", "gauge", help_text, priority


def _positions(node: Node) -> Iterator[Metric]:
    postgres = node.state.postgres
    running = node.pg_state == "running"
    end = postgres.position
    primary = running and postgres.state is PgState.PRIMARY
    standby = running and postgres.state is PgState.STANDBY
    lsn = end.lsn if end is not None else 0
    streams = standby and postgres.streaming
    received, replayed = (lsn, postgres.replay_lsn) if standby else (0, 0)
    yield "patroni_xlog_location", "counter", "End of WAL; 0 unless primary.", lsn * primary
    yield "patroni_xlog_received_location", "counter", "Received LSN; 0 unless standby.", received
    yield "patroni_xlog_replayed_location", "counter", "Replayed LSN; 0 unless standby.", replayed
    if standby and postgres.replayed_at:
        help_text = "Commit time of the last replayed transaction, in seconds since the epoch."
        yield "patroni_xlog_replayed_timestamp", "gauge", help_text, postgres.replayed_at
    restores = standby and node.replication_state == "in archive recovery"
    help_text = "1 if the standby is restoring WAL from the archive."
    yield "patroni_postgres_in_archive_recovery", "gauge", help_text, restores
    paused = standby and postgres.replay_paused
    yield "patroni_xlog_paused", "gauge", "1 if WAL replay is paused.", paused
    yield "patroni_postgres_streaming", "gauge", "1 if the standby is streaming.", streams
    if end is not None and running:
        yield "patroni_postgres_timeline", "gauge", "PostgreSQL's timeline.", end.timeline


def _cluster(node: Node) -> Iterator[Metric]:
    found = verdict(node.state, record_of(node.state))
    seen = node.dcs_last_seen
    blocked = found.condition is Condition.COMMITS_BLOCKED
    yield "pgregent_commits_blocked", "gauge", "1 if the primary's commits are blocked.", blocked
    # Under Patroni, a primary keeps its lock while it restarts.
    is_awaited = code_of(found.reason or "") == "waiting_for_primary"
    unlocked = node.has_no_primary or (found.condition is Condition.NO_PRIMARY and not is_awaited)
    yield "patroni_cluster_unlocked", "gauge", "1 if there is no primary.", unlocked
    yield "patroni_dcs_last_seen", "gauge", "Last DCS contact, in seconds since the epoch.", seen
    help_text = "1 if this primary accepts writes while the DCS is unreachable."
    yield "patroni_failsafe_mode_is_active", "gauge", help_text, node.is_in_failsafe_mode
    paused = node.state.settings.paused
    yield "patroni_is_paused", "gauge", "1 if automatic failover is paused.", paused


def _own(node: Node) -> Iterator[Metric]:
    state = node.state
    register = node.state.register
    left = node.lease_left
    yield "pgregent_up", "gauge", "1 if the agent's main loop is running.", node.alive
    yield "pgregent_serving", "gauge", "1 if this member accepts writes.", node.serving
    yield "pgregent_authority_seconds", "gauge", "Seconds left on the primary's lease.", left
    holders = len(state.heartbeats.published.short_lease_for) if state.heartbeats.published else 0
    help_text = "Standbys that could replace this asynchronous primary after its short lease."
    yield "pgregent_short_lease_standbys", "gauge", help_text, holders
    help_text = "Seconds of silence after which the primary's host would be replaced now."
    yield "pgregent_silence_timeout_seconds", "gauge", help_text, round(silence_timeout(state), 2)
    help_text = "1 if repeated failovers have raised that timeout."
    yield "pgregent_failover_damped", "gauge", help_text, is_damped(state)
    yield "pgregent_dcs_up", "gauge", "1 if the last DCS request succeeded.", state.dcs.ok
    is_stale = node.clock() > node.checks.valid_until
    yield "pgregent_checks_stale", "gauge", "1 if the regular checks are overdue.", is_stale
    if register is None:
        return
    yield "pgregent_term", "gauge", "The current term.", register.term
    yield "pgregent_round", "gauge", "The number of the latest election.", register.round
    yield "pgregent_electing", "gauge", "1 if an election is in progress.", register.electing
    yield "pgregent_register_seq", "gauge", "Number of writes to the register.", register.seq
    sync_sets = len(register.sync_sets)
    yield "pgregent_rules", "gauge", "Synchronous standby sets in effect (normally 1).", sync_sets
    if register.sync_sets:
        sync_set = register.sync_set
        yield "pgregent_rule_k", "gauge", "How many standbys a commit waits for.", sync_set.k
        help_text = "Size of the synchronous standby set; if pgregent_rule_k is 0, the candidates."
        yield "pgregent_rule_members", "gauge", help_text, len(sync_set.members)


def _history(node: Node) -> Iterator[Metric]:
    totals = node.history
    help_text = "Periods without writes that have ended with this member as the primary."
    yield "pgregent_downtimes_total", "counter", help_text, totals.downtimes
    for bound, word, seconds in (
        ("min", "lower", totals.min_seconds),
        ("max", "upper", totals.max_seconds),
    ):
        help_text = f"The {word} bound of the total length of those periods."
        yield f"pgregent_downtime_{bound}_seconds_total", "counter", help_text, seconds
    if totals.last_downtime is not None:
        at, length = totals.last_downtime
        help_text = "When the last of those periods ended."
        yield "pgregent_last_downtime_timestamp_seconds", "gauge", help_text, at
        for bound, word, ms in (("min", "lower", length.min_ms), ("max", "upper", length.max_ms)):
            help_text = f"The {word} bound of the length of that period."
            yield f"pgregent_last_downtime_{bound}_seconds", "gauge", help_text, ms / 1000
    if (at := totals.last_change_at) is not None:
        help_text = "When this agent last saw a pause, its end, or a change of the configuration."
        yield "pgregent_last_config_change_timestamp_seconds", "gauge", help_text, at


def _backups(node: Node) -> Iterator[Metric]:
    found = node.backups
    for name, help_text, at in (
        ("backup", "When the last usable backup ended; 0 if there is none.", found.last_backup),
        ("archived", "When this server last archived a WAL file.", found.last_archived),
        ("backup_test", "When a backup test last passed; 0 if never.", found.last_successful_test),
    ):
        if at is not None:
            yield f"pgregent_last_{name}_timestamp_seconds", "gauge", help_text, at
    if found.last_test is not None:
        failed = found.last_test != found.last_successful_test
        yield "pgregent_backup_test_failed", "gauge", "1 if the last backup test failed.", failed
    if found.uses_pgbackrest:
        help_text = "1 if this member could not read the backup repository."
        is_unreadable = bool(found.error) or found.last_backup is None
        yield "pgregent_repository_unreadable", "gauge", help_text, is_unreadable


def _problems(node: Node) -> Iterator[Metric]:
    kinds = {problem.kind for problem in record_of(node.state).problems}
    for kind, help_text in PROBLEMS.items():
        yield f"pgregent_{kind}", "gauge", help_text, kind in kinds
