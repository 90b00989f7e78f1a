"""The section `warmup` of the dynamic configuration."""

from typing import Annotated

from pydantic import Field

from pgregent.member.config.sections.base import Flag, Section
from pgregent.member.config.types import integer, seconds
from pgregent.member.config.yaml_document import NO_EFFECT


class Warmup(Section):
    """What brings a new primary to full speed."""

    cache: Flag = Field(default=True, description="keep [the standbys' caches warm](warmup.md)")
    autovacuum: Flag = Field(
        default=True,
        description=f"{NO_EFFECT}: the agent no longer analyzes tables after a change of primary",
    )
    wait: Annotated[float, seconds(0, 86400)] = Field(
        default=120, description="seconds that a switchover may wait for a warm cache"
    )
    max_rate: Annotated[int, integer(1, 100_000)] = Field(
        default=100,
        description="MB/s at which a cache is warmed for a switchover; a new primary reads at half "
        "that rate, and a standby otherwise at a quarter",
    )
    interval: Annotated[float, seconds(0.5, 86400)] = Field(
        default=30, description="the shortest pause in seconds between two rounds of the warmup"
    )
