"""One call on one link to etcd: its deadline, and what was known of the store before it."""

from dataclasses import dataclass

from pgregent.adapters.dcs.etcd.connection import Declined, Link, Message
from pgregent.adapters.dcs.etcd.versions import Moment
from pgregent.core.errors import Unavailable


@dataclass(frozen=True, slots=True)
class Call:
    """One call's link, its deadline in time.monotonic() seconds, and what was known before it."""

    link: Link
    deadline: float
    sent: Moment

    async def ask(self, path: str, message: Message, *, once: bool = False) -> Message:
        """Return etcd's answer. Raises Unavailable, and Unsure if the outcome is unknown."""
        try:
            return await self.link.ask(path, message, self.deadline, once=once)
        except Declined as declined:
            raise Unavailable("dcs", str(declined)) from None
