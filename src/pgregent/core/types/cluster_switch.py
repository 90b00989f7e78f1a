"""The phases of a planned switch to a standby cluster; see standby_cluster/switch."""

from enum import StrEnum


class Phase(StrEnum):
    """The new site has one of the first three, and the old site one of the last two."""

    BEGUN = "begun"
    PROMOTED = "promoted"
    """The promotion is requested, so the old site is never reopened."""
    CANCELLED = "cancelled"
    """This switch never promotes the new site."""
    PREPARED = "prepared"
    DEMOTED = "demoted"
    """The demotion is requested."""

    @property
    def is_of_old_site(self) -> bool:
        return self in (Phase.PREPARED, Phase.DEMOTED)
