"""The dynamic configuration: the same for all members, kept in the DCS in Patroni's shape.

Members of an older release ignore a key that is new here, and members of the first release
(e2f6530) refuse the whole configuration. So a setting that no member may ignore must not be a new
key, but a new value of a key that all members know.
"""

import json
import re
from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import AliasChoices, Field

from pgregent.config.parameters import Parameters, RecoveryConf
from pgregent.config.sections.base import NO_EFFECT, Flag, Lines, Section
from pgregent.config.sections.basebackup import Options
from pgregent.config.sections.slots import SLOTS_KEYS, Ignored, Slots
from pgregent.config.sections.standby_cluster import StandbyCluster
from pgregent.config.types import DURATION, choice, integer, seconds

_WHOLE_NUMBER = re.compile(r"0|[1-9][0-9]{0,17}")


class DcsPostgresql(Section):
    """What the servers of all members have in common."""

    use_pg_rewind: Flag = Field(
        default=True, description="repair a diverged member with pg_rewind; false: clone it"
    )
    use_slots: Flag = Field(
        default=True,
        description="keep a replication slot for every member on the primary; always true if"
        " synchronous_node_count is above 1",
    )
    parameters: Parameters = Field(default={}, description="PostgreSQL's parameters")
    pg_hba: Lines = Field(
        default=(), description="lines of pg_hba.conf if postgresql.pg_hba is not given"
    )
    pg_ident: Lines = Field(
        default=(), description="lines of pg_ident.conf if postgresql.pg_ident is not given"
    )
    basebackup: Options = Field(
        default=(),
        description="options of pg_basebackup if postgresql.basebackup is not given",
    )
    recovery_conf: RecoveryConf = Field(
        default={}, description="the same if postgresql.recovery_conf is not given"
    )
    pg_ctl_timeout: Annotated[float, seconds(1, 3600)] = Field(
        default=30,
        description="how long a clean stop of PostgreSQL may make no progress before the agent "
        "kills it",
    )


class Dcs(Section):
    """The dynamic configuration."""

    ttl: Annotated[float, seconds(1, 3600)] = Field(
        default=30,
        description="silence after which a member is no longer listed; no failover waits for it",
    )
    loop_wait: Annotated[float, seconds(0.1, 3600)] = Field(
        default=10, description="accepted for Patroni's files: agents act on events at once"
    )
    retry_timeout: Annotated[float, seconds(0.1, 3600)] = Field(
        default=10,
        description="accepted for Patroni's files: a primary goes on without the DCS while its "
        "standbys answer",
    )
    maximum_lag_on_failover: Annotated[int, integer(0, 2**62)] = Field(
        default=1048576,
        description="bytes that a standby may be behind and still be ready (`/readiness`). With "
        "`synchronous_mode: off`, also how much WAL a new primary may lack; else it lacks no "
        "acknowledged commit, whatever this says",
    )
    synchronous_mode: Annotated[
        Literal["off", "on", "quorum"], choice("off", "on", "quorum", true="on", false="off")
    ] = Field(
        default="off",
        description="`on` and `quorum`: standbys confirm commits, any of them (`ANY k`), and a "
        "failover loses none. `off`, Patroni's default: commits wait for no standby, and a "
        "failover can lose the last ones",
    )
    synchronous_mode_strict: Flag = Field(
        default=False,
        description="without a standby, writes wait instead of being acknowledged by the primary "
        "alone",
    )
    synchronous_node_count: Annotated[int, integer(1, 100)] = Field(
        default=1, description="how many standbys confirm a commit; fewer if fewer stream"
    )
    primary_start_timeout: Annotated[float, seconds(0, 86400)] = Field(
        default=300,
        validation_alias=AliasChoices("primary_start_timeout", "master_start_timeout"),
        description="how long a starting server may make no progress, and how long standbys wait "
        "for a planned restart; a failed primary is only started in place if no standby can take "
        "over",
    )
    primary_stop_timeout: Annotated[float, seconds(0, 3600)] = Field(
        default=0,
        validation_alias=AliasChoices("primary_stop_timeout", "master_stop_timeout"),
        description="how long a clean stop of PostgreSQL may take before the agent kills it; 0: as "
        "long as it makes progress",
    )
    maximum_lag_on_syncnode: Annotated[int, integer(-1, 2**62)] = Field(
        default=-1,
        description=f"{NO_EFFECT}: any standby may confirm a commit, so it waits for the fastest "
        "ones",
    )
    max_timelines_history: Annotated[int, integer(0, 2**31)] = Field(
        default=0, description=f"{NO_EFFECT}: the newest 32 terms are kept"
    )
    primary_race_backoff: Annotated[float, seconds(0, 86400)] = Field(
        default=0, description=f"{NO_EFFECT}: members vote and do not race"
    )
    check_timeline: Flag = Field(
        default=False,
        description=f"{NO_EFFECT}: a standby whose WAL ends on an older timeline never wins an "
        "election",
    )
    failsafe_mode: Flag = Field(
        default=False,
        description=f"{NO_EFFECT}: a primary always goes on without the DCS while its standbys "
        "answer",
    )
    member_slots_ttl: Annotated[float, DURATION] = Field(
        default=1800,
        description="how long the primary keeps the slot of a silent member, and a standby an "
        "unused one; `ttl` at least",
    )
    slots: Slots = Field(
        default={},
        validation_alias=AliasChoices(*SLOTS_KEYS),
        description="slots that agents create, and all members keep: `NAME: {type: physical}` "
        "(or just `NAME:`) or `NAME: {type: logical, database: …, plugin: …}`. Logical slots "
        "follow the primary even if they are not listed; a standby cluster copies only listed "
        "ones",
    )
    ignore_slots: Ignored = Field(
        default=(),
        description="slots that agents leave alone, matched by `name`, `type`, `database` and "
        "`plugin`. Such a logical slot does not follow the primary. Agents drop other unused "
        "physical slots that belong to no member, on a standby after `member_slots_ttl`",
    )
    standby_cluster: StandbyCluster = StandbyCluster()
    pause: Flag = Field(
        default=False,
        description="no automatic failover, and servers that you shut down stay down: "
        "`pgregent pause`, `pgregent resume`",
    )
    postgresql: DcsPostgresql = DcsPostgresql()

    @property
    def slot_ttl(self) -> float:
        """After so many seconds nobody keeps the slot of a silent member."""
        return max(self.ttl, self.member_slots_ttl)

    @property
    def ends_standby_cluster(self) -> bool:
        """Whether an empty section `standby_cluster` tells a standby cluster to get a primary. One
        that is missing does not: an old copy of the configuration may have been stored again."""
        return "standby_cluster" in self.model_fields_set and not self.standby_cluster.counts


def document(dcs: Dcs) -> str:
    """The JSON that is stored in the DCS: what was given, under Patroni's names, no defaults."""
    content: dict[str, Any] = {name: _plain(getattr(dcs, name)) for name in _given(dcs)}
    if "synchronous_mode" in content:
        content["synchronous_mode"] = {"on": True, "off": False}.get(
            dcs.synchronous_mode, dcs.synchronous_mode
        )
    return json.dumps(content, indent=2, ensure_ascii=False)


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
    """A parameter's value as in an operator's file: a whole number without quotes."""
    if not isinstance(value, str):
        return _plain(value)
    return int(value) if _WHOLE_NUMBER.fullmatch(value) else value
