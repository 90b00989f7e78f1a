"""What `pgregent doctor` knows about a cluster. Sizes are bytes, durations are seconds.

`Facts` and its parts are JSON that other releases read (see `core.codec`).
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from pgregent.common.messages.status import MemberStatus, ProblemStatus, Status
from pgregent.common.periodic.status import WorkStatus
from pgregent.common.ports.health import DcsFacts, Disk
from pgregent.common.ports.unchecked import Unchecked
from pgregent.core.fitness.wraparound import OldestId
from pgregent.core.types.backup_status import BackupStatus
from pgregent.core.types.gate_status import GateStatus
from pgregent.core.types.observation import Problem
from pgregent.core.types.register import Register
from pgregent.core.types.warmup_status import WarmupStatus
from pgregent.member.stalls.decisions.record import Summary
from pgregent.operations.comparison.decisions.setup import Setup
from pgregent.operations.doctor.probe_results import Probes
from pgregent.operations.standby_cluster.decisions.readiness import UpstreamFacts


@dataclass(frozen=True, slots=True, kw_only=True)
class Slot:
    """A row of pg_replication_slots."""

    name: str
    logical: bool
    active: bool
    wal_status: str
    retained: int
    of_archive: bool
    """Whether the agent uses this replication slot to retain WAL until the WAL is archived."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HbaLine:
    """A line of pg_hba.conf. `address` and `netmask` are empty for a Unix socket."""

    number: int
    address: str
    netmask: str
    method: str
    invalid: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerFacts:
    """Facts about a running PostgreSQL server. `warnings` has what `pgregent config check` would
    say about its parameters."""

    replay_paused: bool
    settings: Mapping[str, str]
    warnings: Mapping[str, str]
    walsenders: int
    slots: tuple[Slot, ...]
    hba: tuple[HbaLine, ...]
    unarchived_files: int
    unarchived_for: float
    discards_wal: bool
    """Whether archive_command is a program that does nothing."""
    loaded_ago: float
    """Seconds since the server last loaded its configuration files and TLS certificates."""
    oldest_ids: tuple[OldestId, ...] = ()
    connections: int = 0
    connection_limit: int = 0
    """max_connections minus the reserved connections."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CertificateFile:
    """A certificate file, which the setting `key` names. `left` has the seconds until each
    certificate in the file expires."""

    key: str
    path: str
    is_ca: bool
    left: tuple[float, ...]
    changed_ago: float


@dataclass(frozen=True, slots=True, kw_only=True)
class AccessFacts:
    """How an agent's port and its DCS are protected."""

    rest_host: str
    rest_authenticates: bool
    rest_has_allowlist: bool
    rest_has_tls: bool
    key_is_public: bool
    dcs_hosts: tuple[str, ...]
    dcs_authenticates: bool
    unverified: tuple[str, ...]
    """The settings that turn off the verification of certificates."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """What one agent has gathered. `unchecked` lists the parts that it tried and failed to
    gather."""

    access: AccessFacts | None = None
    server: ServerFacts | None = None
    setup: Setup | None = None
    upstream: UpstreamFacts | None = None
    """Only the leader of a standby cluster reads its upstream."""
    logical_slots: tuple[str, ...] = ()
    """The logical slots that the member would have as the primary."""
    dcs: DcsFacts | None = None
    disks: tuple[Disk, ...] = ()
    certificates: tuple[CertificateFile, ...] = ()
    installed_version: int = 0
    """The version of the installed PostgreSQL binaries, such as 150004; 0 if it is unknown."""
    purge_risks: tuple[str, ...] = ()
    """How purging the package of another version of PostgreSQL would delete the member's data."""
    commands: Mapping[str, str] = frozendict()
    """Maps each setting that holds a command to a hash of its value, or to an empty string if it is
    unset. Members are compared by hashes because a command may contain a secret."""
    old_key: str = ""
    """Why the agent obeys another key than that of its file; empty if it does not."""
    config_is_invalid: bool = False
    config_warnings: int = 0
    short_lease_allowed: bool = True
    short_lease_standbys: int = 0
    failover_without_short_lease: float = 0.0
    stalls: Summary | None = None
    failover_timeout: float = 0.0
    """The silence after which this member's settings replace a primary; sent with `stalls`."""
    failover_loses_commits: bool = False
    backups: BackupStatus = field(default_factory=BackupStatus)
    test_awaited_for: float | None = None
    """For how long this agent has known of a backup, and of a schedule for tests, but of no result.
    None if it does not wait for the first test."""
    warmup: WarmupStatus = field(default_factory=WarmupStatus)
    work: tuple[WorkStatus, ...] = ()
    """The agent's background work; not in the answer to the regular checks."""
    gates: tuple[GateStatus, ...] = ()
    has_all_gates: bool = False
    """True once the agent has run for so long that every gate that reaches it has subscribed."""
    probes: Probes | None = None
    """The results of the agent's last regular probes; only in the answer to the regular checks."""
    findings: tuple[Problem, ...] = ()
    """What the member has found by itself. The answer to the regular checks leaves out what the
    heartbeats carry, because the verdict must drop that as soon as they do."""
    ignored: tuple[str, ...] = ()
    """The kinds in the member's pgregent.doctor.ignore."""
    unchecked: tuple[Unchecked, ...] = ()


@dataclass(frozen=True, slots=True)
class Cluster:
    """All that the agents have reported, as the input of every `pgregent doctor` check. `status`
    comes from the agent that has the newest register."""

    status: Status
    register: Register | None
    statuses: Mapping[str, Status | None]
    """Each agent's own status; None if it did not answer."""
    problems: Mapping[str, Sequence[ProblemStatus]]
    facts: Mapping[str, Facts] = frozendict()
    probes: Mapping[str, Probes] = frozendict()
    unsupported: Mapping[str, str] = frozendict()
    """Why each of these agents is too old to be checked."""

    @property
    def members(self) -> list[MemberStatus]:
        return list(self.status.members)

    @property
    def leader(self) -> str | None:
        """The name of the primary or, in a standby cluster, of the member that replicates from the
        upstream cluster; None if there is none."""
        return self.status.leader

    def answers(self) -> Iterator[tuple[str, Status]]:
        """Yield the name and the own status of each agent that answered."""
        return ((name, one) for name, one in self.statuses.items() if one is not None)

    def is_never_promoted(self, name: str) -> bool:
        """Whether this member is known to have tags that forbid its promotion."""
        own = self.statuses.get(name)
        return own is not None and not own.may_take_over

    def is_delayed(self, name: str) -> bool:
        """Whether this standby lags on purpose, and is never promoted."""
        server = self.servers().get(name)
        delay = server.settings.get("recovery_min_apply_delay", "0") if server else "0"
        return delay != "0" and self.is_never_promoted(name)

    def ignored_kinds(self) -> set[str]:
        """Return the kinds of findings that all members that sent their facts ignore."""
        lists = [set(one.ignored) for one in self.facts.values() if one.access is not None]
        return lists[0].intersection(*lists) if lists else set()

    def stalls(self) -> dict[str, Summary]:
        """Return the record of each agent that has sent one."""
        return {name: one.stalls for name, one in self.facts.items() if one.stalls is not None}

    def servers(self) -> dict[str, ServerFacts]:
        """Return the facts about each PostgreSQL that answered."""
        return {name: one.server for name, one in self.facts.items() if one.server is not None}
