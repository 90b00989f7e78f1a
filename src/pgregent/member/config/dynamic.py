"""The dynamic configuration: shared by all members, and stored in the DCS in Patroni's format.

The previous release ignores a key that is new here. So a setting that no member may ignore must be
a new value of a key that all members know, never a new key.
"""

import json
import re
from collections.abc import Mapping
from typing import Annotated, Any, Literal, Self

from pydantic import AliasChoices, Field, model_validator

from pgregent.core.types.settings import CrossSite
from pgregent.member.config.parameters import Parameters, RecoveryConf
from pgregent.member.config.role_keys import WithRoleKeys
from pgregent.member.config.sections.base import (
    AccessLines,
    Flag,
    Lines,
    Name,
    Section,
    Site,
    config_error,
)
from pgregent.member.config.sections.basebackup import Options
from pgregent.member.config.sections.cluster_switch import ClusterSwitch
from pgregent.member.config.sections.slots import SLOTS_KEYS, Ignored, Slots
from pgregent.member.config.sections.standby_cluster import StandbyCluster
from pgregent.member.config.sections.warmup import Warmup
from pgregent.member.config.types import DURATION, SITES, choice, integer, seconds
from pgregent.member.config.yaml_document import NO_EFFECT

DYNAMIC_HBA = "# include the dynamic pg_hba"
"""The entry of a member's pg_hba after which the dynamic configuration's lines go. It is a comment,
so that Patroni accepts the file."""
EXPERT_TIMER = "a [timer for experts](timeout.md#timers-for-experts)"
"""Begins the description of each key that this one table of the manual explains."""
_INTEGER = re.compile(r"0|[1-9][0-9]{0,17}")


class DcsPostgresql(Section):
    """PostgreSQL settings that all members share."""

    use_pg_rewind: Flag = Field(
        default=True,
        description="use pg_rewind on a member whose WAL has diverged; `false`: reclone it",
    )
    use_slots: Flag = Field(
        default=True,
        description="keep a replication slot for every member on the primary; always true if"
        " synchronous_node_count is above 1",
    )
    parameters: Parameters = Field(default={}, description="PostgreSQL parameters of all members")
    pg_hba: AccessLines = Field(
        default=(),
        description="lines of pg_hba.conf, if postgresql.pg_hba is unset or [includes "
        "them](#who-may-log-in)",
    )
    pg_ident: AccessLines = Field(
        default=(), description="lines of pg_ident.conf, unless postgresql.pg_ident is set"
    )
    pg_hosts: Lines = Field(
        default=(), description="lines of pg_hosts.conf, unless postgresql.pg_hosts is set"
    )
    basebackup: Options = Field(
        default=(), description="pg_basebackup options, unless postgresql.basebackup is set"
    )
    recovery_conf: RecoveryConf = Field(
        default={}, description="recovery parameters, unless postgresql.recovery_conf is set"
    )
    pg_ctl_timeout: Annotated[float, seconds(1, 3600)] = Field(
        default=30,
        description="seconds without progress after which the agent kills a PostgreSQL server that "
        "is shutting down",
    )


class Failback(Section):
    """Where the primary returns to."""

    member: Name | None = Field(
        default=None, description="[move the primary role back](sites.md#fail-back) to this member"
    )
    site: Site | None = Field(
        default=None, description="move the primary role back to any member in this site"
    )
    after: Annotated[float, seconds(1, 86400)] = Field(
        default=300,
        description="seconds for which the preferred member must be healthy before it becomes "
        "the primary again",
    )
    empty_unlogged_tables: Flag = Field(
        default=False, description="the former name of `disposable_unlogged_tables`"
    )

    @model_validator(mode="after")
    def _check_target(self) -> Self:
        if self.member and self.site:
            raise config_error("site", "no value, because `member` is set")
        return self


FAILOVER_TIMEOUT_MAX = 3600.0
FailoverTimeout = Annotated[float, seconds(1, FAILOVER_TIMEOUT_MAX)]


class Dcs(WithRoleKeys):
    """The dynamic configuration."""

    failover_timeout: FailoverTimeout | None = Field(
        default=None,
        description="seconds for which standbys wait for [a silent primary](timeout.md) before "
        "they replace it; default: 6 in synchronous mode, and normally 20.7 in asynchronous mode, "
        "where a failover can lose commits. A crash of PostgreSQL causes a failover without this "
        "wait",
    )
    ttl: Annotated[float, seconds(1, 3600)] = Field(
        default=30,
        description=f"{EXPERT_TIMER}: when a silent member is no longer listed",
    )
    loop_wait: Annotated[float, seconds(0.1, 3600)] = Field(
        default=10,
        description=f"{EXPERT_TIMER}: part of the asynchronous default of `failover_timeout`",
    )
    retry_timeout: Annotated[float, seconds(0.1, 3600)] = Field(
        default=10,
        description=f"{EXPERT_TIMER}: when an asynchronous primary that is cut off is suspended",
    )
    primary_silence_timeout: Annotated[float, seconds(1.3, 3600)] | None = Field(
        default=None,
        description=f"{EXPERT_TIMER}; set `failover_timeout` instead",
    )
    failover_damping_period: Annotated[float, seconds(0, 86400)] = Field(
        default=600,
        description=f"{EXPERT_TIMER}: limits repeated failovers on an unstable network",
    )
    maximum_lag_on_failover: Annotated[int, integer(0, 2**62)] = Field(
        default=1048576,
        description="replication lag in bytes up to which a standby counts as ready "
        "(`/readiness`). With `synchronous_mode: off`, also how much WAL a standby may lack and "
        "still be promoted (RPO); otherwise it never lacks an acknowledged commit",
    )
    read_only_max_lag: Annotated[float, seconds(0, 86400)] = Field(
        default=30,
        description="seconds of replay lag beyond which a standby gets [no new sessions]"
        "(haproxy.md#standbys-that-lag) from the read-only port; 0: no limit",
    )
    synchronous_mode: Annotated[
        Literal["off", "on", "quorum"], choice("off", "on", "quorum", true="on", false="off")
    ] = Field(
        default="off",
        description="`on` and `quorum`: synchronous replication (`ANY k`); a failover loses no "
        "acknowledged commit (RPO 0). `off`: asynchronous replication; a failover can lose the "
        "latest commits. If a file omits this key, [a new cluster gets `quorum`]"
        "(#a-new-cluster-is-synchronous)",
    )
    synchronous_mode_strict: Flag = Field(
        default=False,
        description="block commits while there is no synchronous standby; `false`: the primary "
        "then acknowledges them alone",
    )
    strict_after_first_standby: Flag = Field(
        default=False,
        description="with `synchronous_mode_strict`: after a command that leaves one server, such "
        "as a restore, [commits wait](#strict-mode) only once a standby has "
        "caught up",
    )
    synchronous_node_count: Annotated[int, integer(1, 100)] = Field(
        default=1,
        description="how many standbys must confirm a commit; the number is lowered while fewer "
        "standbys are streaming",
    )
    synchronous_cross_site: Annotated[str, choice(*(mode.value for mode in CrossSite))] = Field(
        default="any",
        description="whether commits wait for a standby in another site; [Sites](sites.md) has the "
        "values",
    )
    asynchronous_subscriptions: Lines = Field(
        default=(),
        description="names of [subscriptions](operations.md#subscribe-to-another-server), in any "
        "database, whose `synchronous_commit` the agent does not raise to `on` in synchronous "
        "mode. Once you have lowered it, a failover can lose their rows",
    )
    sites: Annotated[tuple[str, ...], SITES] = Field(
        default=(), description="the valid values of `site`, so that a misspelt one is noticed"
    )
    disposable_unlogged_tables: Flag = Field(
        default=False,
        description="let switchovers empty the [unlogged tables](operations.md#unlogged-tables); "
        "`false`: a requested switchover is refused while such a table has rows",
    )
    failback: Failback = Failback()
    warmup: Warmup = Warmup()
    primary_start_timeout: Annotated[float, seconds(0, 86400)] = Field(
        default=300,
        validation_alias=AliasChoices("primary_start_timeout", "master_start_timeout"),
        description=f"{EXPERT_TIMER}: how long a start of PostgreSQL may take. After a crash, a "
        "standby that can be promoted takes over without this wait",
    )
    primary_stop_timeout: Annotated[float, seconds(0, 3600)] = Field(
        default=0,
        validation_alias=AliasChoices("primary_stop_timeout", "master_stop_timeout"),
        description="seconds that a clean shutdown of PostgreSQL may take before the agent kills "
        "it; 0: as long as it makes progress",
    )
    maximum_lag_on_syncnode: Annotated[int, integer(-1, 2**62)] = Field(
        default=-1,
        description=f"{NO_EFFECT}: a commit is confirmed by whichever standbys are fastest",
    )
    max_timelines_history: Annotated[int, integer(0, 2**31)] = Field(
        default=0, description=f"{NO_EFFECT}: the newest 32 terms are kept"
    )
    primary_race_backoff: Annotated[float, seconds(0, 86400)] = Field(
        default=0, description=f"{NO_EFFECT}: members elect a primary; there is no leader race"
    )
    check_timeline: Flag = Field(
        default=False,
        description=f"{NO_EFFECT}: a standby on an older timeline never wins an election",
    )
    failsafe_mode: Flag = Field(
        default=False,
        description=f"{NO_EFFECT}: a primary always keeps running without the DCS while its "
        "standbys respond",
    )
    member_slots_ttl: Annotated[float, DURATION] = Field(
        default=1800,
        description="seconds for which the members keep WAL for an absent member, "
        "and a standby waits before it drops an unused slot; at least `ttl`, and twice "
        "`failover_timeout`",
    )
    slots: Slots = Field(
        default={},
        validation_alias=AliasChoices(*SLOTS_KEYS),
        description="permanent replication slots, kept on all members: `NAME: {type: physical}` "
        "(or just `NAME:`) or `NAME: {type: logical, database: …, plugin: …}`. With "
        "`cluster_type: primary` or `standby`, a physical slot is kept only while the cluster is "
        "of that kind. Logical slots survive a failover even if they are not listed; a standby "
        "cluster copies only listed ones",
    )
    ignore_slots: Ignored = Field(
        default=(),
        description="slots that agents do not manage, matched by `name`, `type`, `database` and "
        "`plugin`. Such a logical slot does not survive a failover. While "
        "`max_slot_wal_keep_size` is -1, agents drop a user's inactive physical slot unless it is "
        "in `slots`, or matched here",
    )
    standby_cluster: StandbyCluster = StandbyCluster()
    former_standby_cluster: StandbyCluster = Field(
        default=StandbyCluster(),
        description="where `pgregent promote-cluster` keeps the section `standby_cluster` during a "
        "rehearsal; `pgregent demote-cluster` puts it back",
    )
    cluster_switch: ClusterSwitch = ClusterSwitch()
    pause: Flag = Field(
        default=False,
        description="maintenance mode: no automatic failover, and a server that you shut down "
        "stays down; set by `pgregent pause` and `pgregent resume`",
    )
    postgresql: DcsPostgresql = DcsPostgresql()

    @property
    def applicable_slots(self) -> Mapping[str, Mapping[str, str]]:
        """The entries of `slots` whose `cluster_type` does not exclude this cluster. As in
        Patroni, that key has no effect on a logical slot."""
        kind = "standby" if self.standby_cluster.is_configured else "primary"
        return {
            name: slot
            for name, slot in self.slots.items()
            if slot["type"] == "logical" or slot.get("cluster_type", kind) == kind
        }

    @property
    def are_unlogged_tables_disposable(self) -> bool:
        """The value of `disposable_unlogged_tables`, or else that of its former name."""
        if "disposable_unlogged_tables" in self.model_fields_set:
            return self.disposable_unlogged_tables
        return self.failback.empty_unlogged_tables

    @property
    def slot_ttl(self) -> float:
        """Seconds after which the slot of an absent member is dropped. A primary that returns
        within the failover timeout must still have its standbys' slots."""
        return max(self.ttl, self.member_slots_ttl, 2 * (self.failover_timeout or 0.0))

    @property
    def ends_standby_cluster(self) -> bool:
        """True if an empty `standby_cluster` section requests promotion. A missing section does
        not: an old copy of the configuration may have been stored again."""
        return "standby_cluster" in self.model_fields_set and not self.standby_cluster.is_configured


def document(dcs: Dcs) -> str:
    """Return the JSON to store in the DCS: the given keys under Patroni's names, no defaults."""
    content: dict[str, Any] = {name: _plain(getattr(dcs, name)) for name in _given(dcs)}
    if "synchronous_mode" in content:
        content["synchronous_mode"] = {"on": True, "off": False}.get(
            dcs.synchronous_mode, dcs.synchronous_mode
        )
    return compact(content)


def compact(content: Mapping[str, Any]) -> str:
    """Return JSON without blanks, as the DCS has it."""
    return json.dumps(content, separators=(",", ":"), ensure_ascii=False)


def _given(section: Section) -> list[str]:
    return [name for name in type(section).model_fields if name in section.model_fields_set]


def _plain(value: object) -> Any:
    match value:
        case Section():
            return {name: _plain(getattr(value, name)) for name in _given(value)}
        case float() if value.is_integer():
            return int(value)
        case tuple():
            return list(value)  # pyright: ignore[reportUnknownArgumentType, reportUnknownVariableType]
        case Mapping():
            return {k: _number_or_text(v) for k, v in value.items()}  # pyright: ignore
        case _:
            return value


def _number_or_text(value: object) -> Any:
    """Return a parameter's value as an operator would write it: an integer without quotes."""
    if not isinstance(value, str):
        return _plain(value)
    return int(value) if _INTEGER.fullmatch(value) else value
