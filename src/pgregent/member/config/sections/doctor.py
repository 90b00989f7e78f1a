"""The section `pgregent.doctor`: the checks that agents run regularly.

Each member's file has its own. An alert ends only once all members ignore its kind, so a member
that was forgotten hides nothing.
"""

from typing import Annotated

from pydantic import AfterValidator, Field

from pgregent.member.config.closest_name import did_you_mean
from pgregent.member.config.sections.base import Lines, Section
from pgregent.member.config.types import seconds
from pgregent.member.health.finding_kinds import INTERNAL_ERROR, KINDS, MERGED_INTO


def _known_kinds(kinds: tuple[str, ...]) -> tuple[str, ...]:
    for kind in kinds:
        if kind == INTERNAL_ERROR:
            raise ValueError(f"no {INTERNAL_ERROR}, because it may hide any risk")
        if kind not in KINDS and kind not in MERGED_INTO:
            raise ValueError(
                f"the kinds that `pgregent doctor` shows in brackets, and {kind!r} is none"
                f"{did_you_mean(kind, KINDS)}"
            )
    return kinds


class Doctor(Section):
    """With a longer `interval` than its maximum, one unlucky check would last for as long as the
    alerts wait."""

    ignore: Annotated[Lines, AfterValidator(_known_kinds)] = Field(
        default=(),
        description="the kinds of [findings](monitoring.md#doctor) that you accept; the same on "
        "all members",
    )
    interval: Annotated[float, seconds(0.5, 120)] = Field(
        default=120, description="seconds between the agent's runs of `doctor`'s checks"
    )
    probe_interval: Annotated[float, seconds(0.5, 7 * 86400)] = Field(
        default=3600, description="seconds between the agent's [probes](monitoring.md#probes)"
    )
