"""The situation for which an operator has confirmed an operation on a member."""

from dataclasses import dataclass
from typing import Literal

from pgregent.common.messages.status import Status
from pgregent.core.errors import Refused


@dataclass(frozen=True, kw_only=True)
class Situation:
    """The cluster's term, and the member's role in the register. A standby cluster changes its
    leader without a new term."""

    term: int
    role: Literal["primary", "standby_leader", "standby"]

    @classmethod
    def of(cls, status: Status, member: str) -> Situation:
        """Return the member's situation according to any agent's status."""
        term = status.term
        if member == status.standby_leader:
            return cls(term=term, role="standby_leader")
        return cls(term=term, role="primary" if member == status.primary else "standby")

    def require_current(self, status: Status) -> None:
        """Raise Refused if the member whose status this is has moved on. One that has not heard of
        the term yet has not: the operator knew more than it does."""
        name = status.name
        now = Situation.of(status, name)
        if now.term >= self.term and now != self:
            raise Refused(
                f"the cluster has changed in the meantime: {name} was {self}, and is now {now}; "
                "check whether you still want this, and ask again",
                "state_changed",
            )

    def __str__(self) -> str:
        article = "a" if self.role == "standby" else "the"
        return f"{article} {self.role.replace('_', ' ')} in term {self.term}"
