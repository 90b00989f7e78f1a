"""This member as the REST API sees it: the core's state, read at the time of the request."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from pgregent.common.messages.status import ProcessIds
from pgregent.common.ports.postgres import KeptSlots
from pgregent.common.utilities.api_urls import api_address
from pgregent.core.effects import Clone, Initdb, Start, Stop
from pgregent.core.fencing.lease import lease_end
from pgregent.core.heartbeats.heartbeat import record_of, serving
from pgregent.core.reports import explain
from pgregent.core.routing.readers import has_cluster_data
from pgregent.core.state import State
from pgregent.core.types.backup_status import BackupStatus
from pgregent.core.types.check_results import CheckResults
from pgregent.core.types.gate_status import GateStatus
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import SyncSet
from pgregent.core.types.replacement import Replacement
from pgregent.core.types.warmup_status import WarmupStatus
from pgregent.member.api.dcs_survey import DcsSurvey
from pgregent.member.api.last_checks import LastChecks
from pgregent.member.api.operation_log import OperationLog
from pgregent.member.api.schedule import ScheduledRestart, ScheduledSwitchover
from pgregent.member.config.public_texts import PublicTexts, public_tags
from pgregent.member.history.totals import Totals
from pgregent.member.stalls.recorder import StallRecorder

LOOP_STALE_S = 3.0
"""Seconds without an event after which the main loop counts as dead. Ten come each second."""
SILENT_S = 2.0
"""Seconds without a message after which a peer is shown as not responding."""


@dataclass(slots=True, kw_only=True)
class Node:
    """`clock` is the source of `state.now`. `server_version` returns PostgreSQL's version as a
    number (150004).

    The other fields change while the agent runs. `synchronous_mode` is Patroni's off, on or quorum,
    and `maximum_lag` its maximum_lag_on_failover in bytes. `pending_restart` maps each parameter
    that needs a restart of PostgreSQL to its current and its new value, with secrets masked.
    """

    state: State
    scope: str
    clock: Callable[[], float]
    server_version: Callable[[], int | None] = lambda: None
    slots: Callable[[], KeptSlots] = KeptSlots
    texts: PublicTexts = field(default_factory=PublicTexts)
    upgrade_step: Callable[[], str] = str
    """Returns what the running step of a major upgrade has last done."""
    synchronous_mode: str = "off"
    maximum_lag: int = 1048576
    ttl: float = 30.0
    """Patroni's ttl: a member without a heartbeat for this many seconds is no longer listed."""
    hold_timeout: float = 30.0
    """Seconds for which entry points should hold a new connection."""
    tags: Mapping[str, object] = frozendict()
    proxy: str = ""
    """Host and port of a connection pooler in front of this member's PostgreSQL."""
    dcs_survey: DcsSurvey = field(default_factory=DcsSurvey)
    drill: bool = False
    """Whether `pgregent drill` may kill and freeze this member."""
    has_own_hba: bool = False
    """Whether the member's file sets postgresql.pg_hba."""
    pending_restart: Mapping[str, tuple[str, str]] = frozendict()
    pending_since: float | None = None
    """The start time of the server that `pending_restart` describes."""
    certificate_expiry: Mapping[str, float] = frozendict()
    """For each setting that names certificates, the Unix time at which the next one expires."""
    trusted_cas: tuple[str, ...] = ()
    """The SHA-256 of each CA by which this agent verifies other agents."""
    gates: Callable[[], tuple[GateStatus, ...]] = tuple
    """Returns the gates that subscribe to this agent."""
    history: Totals = field(default_factory=Totals)
    own_notice: Callable[[], Replacement | None] = lambda: None
    """Returns what this cluster has to say to its present or former upstream."""
    stalls: StallRecorder | None = None
    backups: BackupStatus = field(default_factory=BackupStatus)
    warmup: WarmupStatus = field(default_factory=WarmupStatus)
    checks: CheckResults = field(default_factory=CheckResults)
    last_checks: LastChecks = field(default_factory=LastChecks)
    operations: OperationLog = field(default_factory=OperationLog)
    processes: Callable[[], ProcessIds] = ProcessIds
    ignored_kinds: tuple[str, ...] = ()
    """The kinds of findings that the operator accepts."""
    _scheduled_restart: ScheduledRestart | None = None
    scheduled_switchover: ScheduledSwitchover | None = None
    schedules: int = 0
    """Counts the signed schedule requests. Each must quote this number, which prevents replays."""

    @property
    def replacement(self) -> Replacement | None:
        """The last notice from a promoted standby cluster of this cluster."""
        return self.state.second_site.notice

    @replacement.setter
    def replacement(self, notice: Replacement | None) -> None:
        """Also have the core decide at its next step."""
        if notice is not self.state.second_site.notice:
            self.state.second_site.notice = notice
            self.state.agent.has_news = True

    @property
    def scheduled_restart(self) -> ScheduledRestart | None:
        return self._scheduled_restart

    @scheduled_restart.setter
    def scheduled_restart(self, restart: ScheduledRestart | None) -> None:
        """Also tell the other members, in the heartbeats."""
        self._scheduled_restart = restart
        self.state.heartbeats.restart_at = restart.at.isoformat() if restart else ""

    @property
    def current_pending_restart(self) -> Mapping[str, tuple[str, str]]:
        """`pending_restart`, or empty if PostgreSQL has restarted since it was recorded."""
        is_old = self.pending_since not in (None, self.state.process.started_at)
        return {} if is_old else self.pending_restart

    @property
    def records(self) -> Mapping[str, Record]:
        """The latest records of all members, including this one, by name."""
        return explain.all_records(self.state, record_of(self.state))

    @property
    def agents(self) -> dict[str, tuple[str, int]]:
        """The REST addresses of all members, including this one, by name."""
        return {n: at for n, record in self.records.items() if (at := api_address(record.api_url))}

    @property
    def heard_urls(self) -> dict[str, str]:
        """The REST URLs of the other members that still send heartbeats, by name."""
        heard = (record for record in self.peer_records if not is_silent(self.state, record))
        return {record.incarnation.name: record.api_url for record in heard}

    @property
    def peer_records(self) -> list[Record]:
        """The latest records of the other members."""
        return [peer.record for peer in self.state.peers.values() if peer.record is not None]

    @property
    def alive(self) -> bool:
        """True if the agent's main loop is running."""
        return self.clock() - self.state.now <= LOOP_STALE_S

    def to_epoch(self, at: float) -> float | None:
        """Convert a time on the core's clock to seconds since the epoch; None for "never"."""
        return round(self.state.epoch - (self.state.now - at), 1) if at > float("-inf") else None

    def is_expired(self, name: str) -> bool:
        """True if this peer has sent no heartbeat for more than `ttl`, over the channel or in the
        DCS, so that Patroni's key would have expired. False while the DCS is unreachable."""
        state = self.state
        peer = self.state.peers.get(name)
        if peer is None or name == state.me.name or not state.dcs.ok:
            return False
        return state.now - max(peer.heard_at, peer.beat_changed_at, state.started_at) > self.ttl

    @property
    def lease_left(self) -> float:
        """Seconds left on this primary's lease; inf if it needs none, 0 if it has none."""
        if self.sync_set is None or not self.state.is_primary:
            return 0.0
        until = lease_end(self.state)
        return float("inf") if until is None else max(0.0, until - self.clock())

    @property
    def serving(self) -> bool:
        """True if clients may be routed here for writes right now.

        The core's state is not enough: it is stale after the whole process was suspended.
        """
        return self.alive and serving(self.state) and self.lease_left > 0

    @property
    def is_standby_leader(self) -> bool:
        """True if this member leads a standby cluster and its PostgreSQL is running."""
        running = self.state.postgres.state is PgState.STANDBY
        return self.alive and self.state.is_standby_leader and running

    @property
    def pg_state(self) -> str:
        """PostgreSQL's state, as Patroni names it."""
        if not self.alive:
            return "unknown"
        match self.state.running_effect:
            case Initdb():
                return "initializing new cluster"
            case Clone():
                return "creating replica"
            case Start():
                return "starting"
            case Stop():
                return "stopping"
            case _:
                return self._observed_state()

    def _observed_state(self) -> str:
        postgres = self.state.postgres
        if postgres.state is not PgState.STOPPED:
            return patroni_state(postgres.state)
        if self.state.process.start_failures or self.state.process.start_error:
            return "start failed"
        return "stopped" if postgres.clean else "crashed"

    @property
    def role(self) -> str:
        """The role, as Patroni names it."""
        match self.state.postgres.state:
            case PgState.PRIMARY:
                return "primary" if self.state.is_primary else "demoted"
            case PgState.STANDBY:
                return "standby_leader" if self.state.is_standby_leader else "replica"
            case PgState.ABSENT:
                return "uninitialized"
            case _:
                return "primary" if self.state.is_primary else "replica"

    @property
    def is_replica(self) -> bool:
        """True if PostgreSQL is running as a standby of this cluster, has not diverged, and follows
        another member."""
        state = self.state
        running = self.pg_state == "running" and state.postgres.state is PgState.STANDBY
        return running and has_cluster_data(state) and not state.is_standby_leader

    @property
    def is_synchronous(self) -> bool:
        """True if commits wait for this standby (among others)."""
        sync_set = self.sync_set
        return self.role == "replica" and sync_set is not None and sync_set.waits_for(self.state.me)

    @property
    def sync_set(self) -> SyncSet | None:
        """The current synchronous standby set; None if there is none yet."""
        register = self.state.register
        return register.sync_set if register is not None and register.sync_sets else None

    @property
    def replication_state(self) -> str | None:
        """Patroni's "streaming" or "in archive recovery"; None unless this standby does either."""
        postgres = self.state.postgres
        if postgres.state is not PgState.STANDBY:
            return None
        if postgres.streaming:
            return "streaming"
        return "in archive recovery" if postgres.has_restore_command else None

    @property
    def has_no_primary(self) -> bool:
        """True if there is no primary: an election is in progress, or there has never been one."""
        register = self.state.register
        if register is not None and register.is_standby_cluster:
            return False
        return register is None or register.term == 0 or register.electing

    @property
    def is_in_failsafe_mode(self) -> bool:
        """True if this primary accepts writes although the DCS is unreachable."""
        return self.serving and not self.state.dcs.ok

    @property
    def dcs_last_seen(self) -> int:
        """When the newest register was last read from the DCS, in epoch seconds; 0 if never."""
        state = self.state
        never = state.dcs.read_at == float("-inf")
        return 0 if never else int(state.epoch - (state.now - state.dcs.read_at))

    @property
    def set_tags(self) -> dict[str, object]:
        """The member's tags without those that are false, as in Patroni."""
        return {key: value for key, value in self.tags.items() if value is not False}

    @property
    def visible_tags(self) -> dict[str, object]:
        """`set_tags` without secrets."""
        return public_tags(self.set_tags)

    @property
    def primary_lsn(self) -> int | None:
        """The last known end of the primary's WAL (bytes)."""
        state = self.state
        record = primary_record(self.state)
        position = record.position if record is not None else None
        if state.is_primary or state.is_standby_leader:
            position = state.postgres.position
        return position.lsn if position is not None else None

    def lag(self, *, received: bool = False) -> int | None:
        """Return the replay lag (or the receive lag) in bytes; None if it is unknown.

        The replay lag is also None while replay is paused, because it then grows without limit.
        """
        postgres = self.state.postgres
        end = self.primary_lsn
        if end is None or postgres.position is None or (postgres.replay_paused and not received):
            return None
        return max(0, end - (postgres.position.lsn if received else postgres.replay_lsn))


def patroni_state(state: PgState) -> str:
    """Return Patroni's name for the state."""
    match state:
        case PgState.PRIMARY | PgState.STANDBY:
            return "running"
        case PgState.ABSENT:
            return "stopped"
        case _:
            return state.value


def primary_record(state: State) -> Record | None:
    """Return the latest record of the peer that the register names as the primary, if known."""
    primary = state.register.primary if state.register is not None else None
    peer = state.peers.get(primary.name) if primary is not None else None
    record = peer.record if peer is not None else None
    return record if record is not None and record.incarnation == primary else None


def is_silent(state: State, record: Record) -> bool:
    """True if the record is from a peer whose agent has stopped sending heartbeats."""
    name = record.incarnation.name
    if name == state.me.name:
        return False
    peer = state.peers[name]
    return peer.closed or state.now - peer.heard_at > SILENT_S


def format_lsn(lsn: int | None) -> str | None:
    """Format an LSN as PostgreSQL does."""
    return None if lsn is None else f"{lsn >> 32:X}/{lsn & 0xFFFFFFFF:X}"
