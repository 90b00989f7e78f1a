"""The context of one call to etcd."""

from dataclasses import dataclass

from pgregent.adapters.dcs.etcd.connection import Link, Message
from pgregent.adapters.dcs.versions import Position


@dataclass(frozen=True, slots=True)
class Call:
    """A link, a deadline in time.monotonic() seconds, and etcd's position before the call."""

    link: Link
    deadline: float
    before: Position

    async def request(self, path: str, message: Message, *, once: bool = False) -> Message:
        """Return etcd's response. Raises Unavailable or OutcomeUnknown."""
        return await self.link.request(path, message, self.deadline, once=once)
