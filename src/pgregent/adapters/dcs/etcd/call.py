"""One call on one link to etcd: its deadline, and what was known of the store before it."""

from dataclasses import dataclass

from pgregent.adapters.dcs.etcd.connection import Link, Message
from pgregent.adapters.dcs.etcd.versions import Moment


@dataclass(frozen=True, slots=True)
class Call:
    """One call's link, its deadline in time.monotonic() seconds, and what was known before it."""

    link: Link
    deadline: float
    sent: Moment

    async def ask(self, path: str, message: Message, *, once: bool = False) -> Message:
        """Return etcd's answer. Raises Unavailable, and Unsure if the outcome is unknown."""
        return await self.link.ask(path, message, self.deadline, once=once)
