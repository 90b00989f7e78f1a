"""Reads from the agents' statuses how a cluster without a primary can get one."""

from collections.abc import Mapping
from dataclasses import dataclass

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.status import LossStatus, MemberStatus, Status
from pgregent.common.utilities.wal_names import parse_lsn
from pgregent.core.quorum import WalEnds, can_elect
from pgregent.core.timing import DRIFT
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Incarnation, Position, Register
from pgregent.operations.client.members import require_register


def longest_lease(status: Status) -> float:
    """Return the seconds for which an election may wait for an asynchronous primary's lease."""
    return DRIFT * status.register.longest_lease if status.register else 0.0


@dataclass(frozen=True, slots=True)
class Succession:
    """A register, and the statuses of the agents that answer."""

    register: Register
    answers: Mapping[str, Status]
    condition: str | None

    @classmethod
    def of(cls, statuses: Statuses, status: Status) -> Succession:
        """Judge by the register in `status`. Raises Unavailable if it has none."""
        answers = {n: s for n, s in sorted(statuses.by_node.items()) if s is not None}
        return cls(require_register(status), answers, statuses.condition)

    @property
    def members(self) -> dict[str, MemberStatus]:
        """The members that answer this command or an agent. A member's own report wins."""
        heard = (m for status in self.answers.values() for m in status.members)
        found = {m.name: m for m in heard if m.state != "not answering"}
        return found | {name: status.own for name, status in self.answers.items()}

    @property
    def voters(self) -> WalEnds:
        """The members that have data, even if their PostgreSQL has yet to start."""
        with_data = (m for m in self.members.values() if m.state != PgState.ABSENT.value)
        return {Incarnation(name=m.name, id=m.incarnation): self._end(m.name) for m in with_data}

    @property
    def losses(self) -> dict[str, LossStatus]:
        return {name: loss for name, s in self.answers.items() if (loss := s.loss)}

    def _end(self, name: str) -> Position | None:
        loss = self.losses.get(name)
        if loss is None or loss.timeline is None or not loss.lsn:
            return None
        return Position(loss.timeline, parse_lsn(loss.lsn))

    @property
    def has_old_primary(self) -> bool:
        return self.register.primary in self.voters

    @property
    def needs_accepted_loss(self) -> bool:
        """Whether neither the old primary nor an election can give the cluster a primary.

        An agent would accept a loss during any asynchronous election, so this must not be true
        while that election can still end. Only the agents see that it cannot, because of the lag or
        of lost WAL."""
        if not self.register.term:
            return False
        if any(loss.is_needed for loss in self.losses.values()):
            return True
        return not self.has_old_primary and not can_elect(self.register, self.voters)

    @property
    def refusals(self) -> dict[str, str]:
        """Why each member would not accept a loss now; empty for one that would."""
        return {name: loss.refusal for name, loss in self.losses.items()}

    @property
    def candidates(self) -> list[str]:
        """The eligible standbys in an election's order: by WAL, priority and name."""
        ranks = {
            name: (end, int(self.answers[name].tags.get("failover_priority", 1)))
            for name, loss in self.losses.items()
            if loss.refusal_code != "not_eligible" and (end := self._end(name))
        }
        return sorted(ranks, key=lambda name: ranks[name], reverse=True)

    @property
    def is_served(self) -> bool:
        """Whether the register's primary is open to clients, or its standby leader runs."""
        if self.register.electing or not self.has_old_primary:
            return False
        # The verdict may be that of a standby, so the primary's own report has to agree.
        own = self.answers.get(name := self.register.primary.name)
        if not (self.register.is_standby_cluster or self.members[name].serving):
            return False
        if own and (own.term != self.register.term or own.dcs.lost):
            return False
        return self.condition in ("writable", "commits_blocked", "standby_cluster")
