"""Helpers that test_switchover.py shares with other tests."""

from collections.abc import Callable

from pgregent.core.events import Event, Switchover
from pgregent.member.api.node import Node
from pgregent.member.api.restart import RestartService
from pgregent.member.api.schedule import ScheduledSwitchover
from pgregent.member.api.signed.operations import SignedOperations
from pgregent.member.api.switchover import SwitchoverService

KEY = b"the cluster's key"
LATER, PAST = "2130-01-01T00:00:00+01:00", "2020-01-01T00:00:00+00:00"


async def never_forward(api_url: str, asked: Switchover) -> None:
    raise AssertionError(f"{api_url} was asked for {asked}")


class FakeSchedule:
    """Stores a scheduled switchover, or fails."""

    def __init__(self) -> None:
        self.switchover: ScheduledSwitchover | None = None
        self.fails: Exception | None = None

    async def schedule(self, switchover: ScheduledSwitchover) -> None:
        if self.fails is not None:
            raise self.fails
        self.switchover = switchover

    async def cancel(self) -> bool:
        if self.fails is not None:
            raise self.fails
        withdrawn, self.switchover = self.switchover is not None, None
        return withdrawn


def operations(
    subject: Node, post: Callable[[Event], None], later: FakeSchedule | None = None
) -> SignedOperations:
    """Return the signed routes of `subject`, with the real services behind them."""
    switchovers = SwitchoverService(subject, post, never_forward, later or FakeSchedule())
    return SignedOperations(
        subject, KEY, post, RestartService(node=subject, post=post), switchovers
    )
