"""The section `warmup` of the dynamic configuration."""

from typing import Annotated

from pydantic import Field

from pgregent.config.sections.base import Flag, Section
from pgregent.config.types import integer, seconds


class Warmup(Section):
    """What brings a new primary to full speed."""

    cache: Flag = Field(default=True, description="keep [the standbys' caches warm](warmup.md)")
    autovacuum: Flag = Field(default=True, description="make up for autovacuum's lost statistics")
    wait: Annotated[float, seconds(0, 86400)] = Field(
        default=120, description="seconds that a switchover may wait for a warm cache"
    )
    max_rate: Annotated[int, integer(1, 100_000)] = Field(
        default=100, description="MB/s for warming a cache; a quarter of that in the background"
    )
    interval: Annotated[float, seconds(0.5, 86400)] = Field(
        default=30, description="the shortest pause in seconds between rounds of this work"
    )
