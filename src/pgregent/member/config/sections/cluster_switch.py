"""The section `cluster_switch` of the dynamic configuration: the record of a planned switch."""

from typing import Annotated

from pydantic import Field

from pgregent.core.types.cluster_switch import Phase
from pgregent.member.config.sections.base import Lines, Section, Text
from pgregent.member.config.types import choice, integer


class ClusterSwitch(Section):
    """What `pgregent switch-cluster` records in both clusters until it has finished."""

    id: Text | None = Field(
        default=None, description="names an unfinished switch; `switch-cluster` sets these keys"
    )
    phase: Annotated[str, choice(*(phase.value for phase in Phase))] | None = Field(
        default=None, description="how far the switch has come in this cluster"
    )
    host: Text | None = Field(default=None, description="the other cluster's hosts")
    port: Text | None = Field(default=None, description="their PostgreSQL ports")
    term: Annotated[int, integer(0, 2**32)] = Field(
        default=0, description="the upstream's term at the start; 0 if it has no agents"
    )
    lsn: Annotated[int, integer(0, 2**63)] = Field(
        default=0, description="the WAL that a member needs in order to be promoted"
    )
    abandoned_slots: Lines = Field(
        default=(), description="the upstream's logical slots that stay behind"
    )

    @property
    def promotion_lsn(self) -> int:
        """Where the upstream's last commit ends, once the switch has requested the promotion."""
        return self.lsn if self.phase == Phase.PROMOTED.value else 0
