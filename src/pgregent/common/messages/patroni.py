"""The documents of GET /patroni and GET /cluster. Like Patroni, an agent leaves out the fields
that are unknown or do not apply."""

from collections.abc import Mapping
from typing import Literal, NotRequired, Required, TypedDict

Lag = int | Literal["unknown"]


class ScheduledRestartDocument(TypedDict):
    """The time of a restart, and its conditions exactly as the request gave them."""

    schedule: str
    role: NotRequired[object]
    postgres_version: NotRequired[object]
    timeout: NotRequired[object]
    restart_pending: NotRequired[object]


ScheduledSwitchoverDocument = TypedDict(
    "ScheduledSwitchoverDocument",
    {"at": Required[str], "from": str, "to": str, "site": str},
    total=False,
)


class ChangedSetting(TypedDict):
    old_value: str
    new_value: str


class RestartFields(TypedDict, total=False):
    pending_restart: bool
    pending_restart_reason: dict[str, ChangedSetting]
    scheduled_restart: ScheduledRestartDocument


class WalLocations(TypedDict, total=False):
    """A primary has `location`, and a standby has the other fields."""

    location: int
    received_location: int
    replayed_location: int
    paused: bool
    replayed_timestamp: str


class ReplicationRow(TypedDict, total=False):
    application_name: str
    usename: str
    client_addr: str | None
    state: str
    sync_state: str
    sync_priority: int


class RunningFields(TypedDict, total=False):
    postmaster_start_time: str
    server_version: int
    xlog: WalLocations
    replication_state: str
    replication: list[ReplicationRow]
    timeline: int


class PatroniFields(TypedDict):
    version: str
    scope: str
    name: str


class PgregentFields(TypedDict):
    version: str
    serving: bool
    why: str
    term: int
    round: int
    electing: bool
    rules: list[str]


class MemberDocument(RunningFields, RestartFields, total=False):
    """The body of GET /patroni and of the health checks."""

    state: str
    role: str
    sync_standby: bool
    quorum_standby: bool
    cluster_unlocked: bool
    failsafe_mode_is_active: bool
    pause: bool
    dcs_last_seen: int
    tags: Mapping[str, object]
    site: str
    database_system_identifier: str
    patroni: PatroniFields
    pgregent: PgregentFields


class ReportedFields(RestartFields, total=False):
    """The fields that only a member's own agent knows."""

    tags: Mapping[str, object]
    pgregent_version: str


class LagFields(TypedDict, total=False):
    receive_lsn: str
    receive_lag: Lag
    replay_lsn: str
    replay_lag: Lag
    lsn: str
    lag: Lag


class ClusterMember(ReportedFields, LagFields):
    name: str
    role: str
    state: str
    api_url: str
    host: str
    port: int
    site: NotRequired[str]
    timeline: NotRequired[int]


class ClusterDocument(TypedDict):
    """The body of GET /cluster."""

    members: list[ClusterMember]
    scope: str
    pause: NotRequired[bool]
    scheduled_switchover: NotRequired[ScheduledSwitchoverDocument]
