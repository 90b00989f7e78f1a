"""The state of one agent's core: everything that decisions are made from.

The state is divided into parts by lifetime. For example, `server` is replaced for each run of
PostgreSQL, and `role` when the member's role changes. A core module that changes the state directly
lists the changed parts at the end of its docstring.
"""

from dataclasses import dataclass, field, replace

from pgregent.core.effects import Announce, Effect, PostgresEffect
from pgregent.core.reasons import Reason
from pgregent.core.state.agent import (
    AgentRun,
    Heartbeats,
    Network,
    Poolers,
    Readers,
    ReplayLag,
    Retries,
    Scripts,
    SecondSite,
    WalMarks,
)
from pgregent.core.state.dcs import DcsView
from pgregent.core.state.operations import Operations
from pgregent.core.state.peer import Peer
from pgregent.core.state.rejoining import Rejoining
from pgregent.core.state.roles import Primary, Standby
from pgregent.core.state.server import Process, ServerRun, ShortLease
from pgregent.core.timing import READ_EVERY
from pgregent.core.types.durable import Durable, Stage
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.record import Record, Suspicion
from pgregent.core.types.register import Incarnation, Register
from pgregent.core.types.settings import Settings

BEATS_PER_RUN = 1 << 32


@dataclass(slots=True, kw_only=True)
class State:
    """Everything that one agent knows. `now` is the time of the event being handled (CLOCK_BOOTTIME
    in production), and `out` collects the actions (effects) that the core requests."""

    settings: Settings
    durable: Durable
    started_at: float
    now: float = 0.0
    epoch: float = 0.0
    why: Reason = Reason("starting", "starting")  # noqa: RUF009
    out: list[Effect] = field(default_factory=list[Effect])

    # replaced as a whole
    role: Primary | Standby = field(default_factory=Standby)
    rejoining: Rejoining = field(default_factory=Rejoining)
    server: ServerRun = field(default_factory=ServerRun)
    postgres: Postgres = field(default_factory=Postgres)
    running_effect: PostgresEffect | None = None
    """The action on PostgreSQL that is in progress, such as a start or a promotion; else None."""

    # kept as long as the agent runs
    agent: AgentRun = field(default_factory=AgentRun)
    process: Process = field(default_factory=Process)
    operations: Operations = field(default_factory=Operations)
    retries: Retries = field(default_factory=Retries)
    scripts: Scripts = field(default_factory=Scripts)
    heartbeats: Heartbeats = field(default_factory=Heartbeats)
    dcs: DcsView = field(default_factory=DcsView)
    peers: dict[str, Peer] = field(default_factory=dict[str, Peer])
    """The other members, by name. This member is never among them."""
    namesake: Peer = field(default_factory=Peer)
    """What `peer` returns for this member's own name. The register can name it as the primary while
    it does not act as one, as during a restore or after the loss of its data."""
    network: Network = field(default_factory=Network)
    wal: WalMarks = field(default_factory=WalMarks)
    poolers: Poolers = field(default_factory=Poolers)
    replay_lag: ReplayLag = field(default_factory=ReplayLag)
    readers: Readers = field(default_factory=Readers)
    second_site: SecondSite = field(default_factory=SecondSite)
    served_at: float = float("-inf")
    """When a primary was last known to accept writes."""

    def __post_init__(self) -> None:
        self.update_role()

    @classmethod
    def at_start(cls, settings: Settings, durable: Durable, now: float, epoch: float) -> State:
        """The state of an agent that starts. Its heartbeat numbers are above those of earlier
        agents, even if the clock was set back, so peers never take an old record for a new one."""
        beat = max(int(epoch * 1000), durable.beats)
        durable = replace(durable, beats=beat + BEATS_PER_RUN)
        server = ServerRun(requested_term=durable.followed_while_starting)
        server.short_lease = ShortLease.inherited(durable, now)
        state = cls(settings=settings, durable=durable, started_at=now, now=now, server=server)
        state.heartbeats.beat = beat
        if state.in_election:
            # An earlier agent may have had the server take WAL from another voter.
            server.catching_up = True
            state.dcs.register_seen_at = now
        return state

    @property
    def me(self) -> Incarnation:
        """This member's current identity: its name, and the id of its data directory."""
        return self.durable.incarnation

    @property
    def register(self) -> Register | None:
        """The newest version that this member has seen of the register, the DCS value that names
        the primary. The agent saves it to disk before acting on it."""
        return self.durable.register

    @property
    def is_primary(self) -> bool:
        """Whether the newest register names this member, with its current data, as the primary."""
        register = self.durable.register
        me = self.durable.incarnation
        if register is None:
            return False
        primary = register.primary  # Each step asks this many times, and `==` would be a call.
        return primary.id == me.id and primary.name == me.name and not register.is_standby_cluster

    @property
    def votes_early(self) -> bool:
        """Whether this member has cut itself off from the primary (sealed) to vote after a crash,
        although the newest register shows no election yet."""
        register = self.durable.register
        return register is not None and register.seq == self.durable.sealed_seq

    @property
    def in_election(self) -> bool:
        """Whether a new primary is being elected: the register shows an election, or this member
        has begun to vote without one after a crash of the primary."""
        return self.votes_early or (self.register is not None and self.register.electing)

    @property
    def is_standby_leader(self) -> bool:
        """Whether the cluster is a standby of another cluster, and this member is the one that
        replicates from there."""
        register = self.durable.register
        return (
            register is not None
            and register.is_standby_cluster
            and register.primary.name == self.me.name
        )

    @property
    def requests_failover(self) -> bool:
        """Whether this is a primary that asks another member to take over."""
        return isinstance(self.role, Primary) and self.role.requests_failover

    @property
    def suspicion(self) -> Suspicion | None:
        """Why this standby believes that the primary has failed; None if it does not, or is the
        primary."""
        return self.role.suspicion if isinstance(self.role, Standby) else None

    def update_role(self) -> None:
        """Reset the role-specific state, `role`, if this member has become the primary or a
        standby, or is now the primary of another term."""
        role = self.role
        register = self.register
        if register is None or not self.is_primary:
            self.role = role if isinstance(role, Standby) else Standby()
        elif isinstance(role, Standby) or (role.term, role.incarnation) != (register.term, self.me):
            self.role = Primary(term=register.term, incarnation=self.me)

    def forget_data(self) -> None:
        """Reset the role and any plans to rewind or clone, after a restore or an upgrade has
        replaced the data to which they applied."""
        self.role = Standby()
        self.rejoining = Rejoining()
        self.update_role()

    def allow_start(self, may_start: bool) -> None:
        """Record on disk whether the stopped server may be started while the cluster is paused."""
        if self.durable.may_start != may_start:
            self.durable = replace(self.durable, may_start=may_start)

    @property
    def reads_archive(self) -> bool:
        """Whether this is a running standby that gets its WAL from an archive instead of streaming:
        it is tagged nostream, or leads a standby cluster with a restore_command and no upstream
        host."""
        restores = self.is_standby_leader and self.postgres.has_restore_command
        has_no_host = restores and not self.settings.follows_host
        return (self.settings.nostream or has_no_host) and self.postgres.state is PgState.STANDBY

    @property
    def priority(self) -> int:
        """This member's failover priority, which in an election decides between candidates with
        equal WAL. It is 0 while the member lacks a logical slot, whose consumer would miss commits
        after a promotion. Candidates that have the slots are then preferred."""
        has_all = self.needed_slots.issubset(self.postgres.logical_slots)
        return self.settings.priority if has_all and not self.postgres.lacks_slots else 0

    @property
    def needed_slots(self) -> frozenset[str]:
        """The logical slots that the primaries of this server's timeline, or of later ones, have
        reported. A standby that has just come back has not asked the primary for them yet."""
        timeline = self.postgres.position.timeline if self.postgres.position else 0
        return frozenset(
            slot
            for peer in self.peers.values()
            if peer.primary_wal_end is not None and peer.primary_wal_end.timeline >= timeline
            for slot in peer.primary_slots
        )

    @property
    def reinit_from_leader(self) -> bool:
        """Whether this member's next base backup must come from the primary by pg_basebackup: the
        operator asked for that in `pgregent reinit`, the cluster has just been restored, or a
        repair in place has not worked."""
        requested = self.operations.reinit is not None and self.operations.reinit.from_leader
        is_unproven = self.rejoining.repair_unproven
        return requested or self.operations.restore_work.is_emptied or is_unproven

    @property
    def is_withdrawing(self) -> bool:
        """Whether this member asks to be left out of the synchronous standby set and of elections,
        because it is shutting down or `pgregent reinit` is about to replace its data."""
        reinit = self.operations.reinit
        replaced = reinit is not None and (reinit.overwrites or bool(self.rejoining.clone_ready))
        return self.operations.leaving is not None or replaced

    @property
    def stays_stopped(self) -> bool:
        """Whether the server stays stopped: the cluster is paused, and somebody shut it down
        cleanly. After a crash, or if the guard stopped it, it is started again."""
        put_down = self.postgres.clean or self.postgres.state is PgState.ABSENT
        return self.settings.paused and not self.durable.may_start and put_down

    @property
    def has_foreign_data(self) -> bool:
        """Whether the data directory belongs to another cluster."""
        register = self.register
        own = self.postgres.system_id
        if register is None or not register.system_id or not own:
            return False
        return own != register.system_id and self.durable.stage is Stage.NONE

    @property
    def is_kept(self) -> bool:
        """Whether this is the standby that stays stopped on the old PostgreSQL version after a
        major upgrade, to allow a rollback."""
        return self.register is not None and self.register.kept_member == self.me.name

    @property
    def is_as_upgraded(self) -> bool:
        """Whether the stopped server's data is unchanged since pg_upgrade. Such data looks like a
        primary that was shut down, even on a standby, but no server has written WAL to it."""
        upgrade = self.register.committed_upgrade if self.register is not None else None
        at = (self.postgres.disk_timeline, self.postgres.checkpoint_lsn)
        return upgrade is not None and at == (upgrade.term, upgrade.start_lsn)

    @property
    def observing_since(self) -> float:
        """The time from which PostgreSQL's silence can count: the latest of the agent's start, the
        server's exit, and the end of a freeze of the agent or a suspension of the server."""
        return max(
            self.started_at, self.process.exited_at, self.agent.awake_since, self.server.resumed_at
        )

    @property
    def is_suspended(self) -> bool:
        """Whether the guard, the watchdog process beside the agent, has reported that it has frozen
        PostgreSQL's processes, so that they acknowledge no commits."""
        return self.server.suspended_at <= self.now

    @property
    def running(self) -> bool:
        """Whether the local PostgreSQL was last seen running as a primary or a standby; False while
        it starts."""
        return self.postgres.state in (PgState.STANDBY, PgState.PRIMARY)

    @property
    def stopped(self) -> bool:
        """Whether PostgreSQL is known not to run here."""
        return self.postgres.state in (PgState.STOPPED, PgState.ABSENT)

    @property
    def crowding(self) -> int:
        """The factor by which a standby delays work that all standbys do at once, so that a large
        cluster does not overload its members or the DCS: 1 with three members, 7 with fifteen or
        more."""
        return min(max(1, len(self.peers) // 2), 7)

    def peer(self, name: str) -> Peer:
        """What is known about the member `name`. An empty entry is created for an unknown
        member."""
        if name == self.me.name:
            return self.namesake
        found = self.peers.get(name)
        if found is None:
            found = self.peers[name] = Peer()
        return found

    def last_record(self, name: str) -> Record | None:
        """The newest heartbeat of the member `name`, however old; None if there is none."""
        peer = self.peers.get(name)
        return peer.record if peer is not None else None

    def silent_for(self, name: str) -> float:
        """Seconds for which this agent has missed the heartbeats of member `name`, both directly
        and in the DCS."""
        return max(0.0, self.now - max(self.peer(name).unseen_since, self.started_at))

    def recent_records(self) -> list[Record]:
        """The last heartbeat of each other member that was heard recently, sorted by name."""
        return [r for name in sorted(self.peers) if (r := self.recent_record(name)) is not None]

    def recent_record(self, name: str, within: float | None = None) -> Record | None:
        """The last heartbeat of member `name`, if that member is still connected and has been
        silent for at most `within` seconds (default: suspect_after); else None."""
        peer = self.peers.get(name)
        limit = self.settings.suspect_after if within is None else within
        if peer is None or peer.closed or self.now - peer.unheard_since > limit:
            return None
        return peer.record

    def recent_record_or_dcs(self, name: str) -> Record | None:
        """The last heartbeat of member `name` if it arrived recently, directly or through the DCS;
        else None. The DCS counts too, since a firewall may separate the agents."""
        record = self.recent_record(name)
        peer = self.peers.get(name)
        if record is None and peer is not None:
            fresh = self.now - peer.beat_changed_at <= 1.5 * READ_EVERY
            return peer.record if fresh else None
        return record

    def explain(self, code: str, text: str) -> None:
        """Set the status text that tells operators what this member is doing or waiting for."""
        self.why = Reason(code, text)

    def announce(self, event: str, why: str, *, how: str = "") -> None:
        """Add an entry to the operators' event log: what was decided, and why in one sentence."""
        term = self.register.term if self.register else 0
        self.out.append(Announce(event=event, why=why, term=term, member=self.me.name, how=how))
