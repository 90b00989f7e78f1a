"""Reads from the agents' statuses how a cluster without a primary can get one."""

import json
from collections.abc import Mapping
from dataclasses import dataclass

from pgregent.adapters.postgres.wal.segments import parse_lsn
from pgregent.api.client import Status, Statuses
from pgregent.client.members import find_member, state_message
from pgregent.core.codec import VERSION, decode
from pgregent.core.quorum import WalEnds, can_elect
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Incarnation, Position, Register


def longest_lease(status: Status) -> float:
    """Return the seconds for which an election may wait for an asynchronous primary's lease."""
    register: Status = status.get("register") or {}
    return max((rule.get("lease", 0.0) for rule in register.get("rules", ())), default=0.0)


@dataclass(frozen=True, slots=True)
class Succession:
    """A register, and the statuses of the agents that answer."""

    register: Register
    answers: Mapping[str, Status]

    @classmethod
    def of(cls, statuses: Statuses, status: Status) -> "Succession":
        """Judge by the register in `status`. Raises Refused if it cannot be read."""
        document = json.dumps({**status["register"], "v": VERSION}).encode()
        register = decode(Register, document, f"the register of {status['name']}")
        answers = {n: s for n, s in sorted(statuses.by_node.items()) if s is not None}
        return cls(register, answers)

    @property
    def members(self) -> dict[str, Status]:
        """The members that answer this command or an agent. A member's own report wins."""
        heard = (m for status in self.answers.values() for m in status.get("members") or ())
        found = {m["name"]: m for m in heard if m["state"] != "not answering"}
        return found | {n: own for n, s in self.answers.items() if (own := find_member(s, n))}

    @property
    def voters(self) -> WalEnds:
        """The members that have data, even if their PostgreSQL has yet to start."""
        with_data = (m for m in self.members.values() if m["state"] != PgState.ABSENT.value)
        return {Incarnation(m["name"], m["incarnation"]): self._end(m["name"]) for m in with_data}

    def _end(self, name: str) -> Position | None:
        loss: Status = self.answers.get(name, {}).get("loss") or {}
        return Position(loss["timeline"], parse_lsn(loss["lsn"])) if loss.get("lsn") else None

    @property
    def has_old_primary(self) -> bool:
        return self.register.primary in self.voters

    @property
    def needs_accepted_loss(self) -> bool:
        """Whether neither the old primary nor an election can give the cluster a primary.

        An agent would accept a loss during any asynchronous election, so this must not be true
        while that election can still end. Only the agents see that it cannot, because of the lag or
        of lost WAL. They then name the operation."""
        if not self.register.term:
            return False
        if any("failover --accept-loss" in state_message(s) for s in self.answers.values()):
            return True
        return not self.has_old_primary and not can_elect(self.register, self.voters)

    @property
    def refusals(self) -> dict[str, str]:
        """Why each member would not accept a loss now; empty for one that would."""
        return {n: s["loss"]["refusal"] for n, s in self.answers.items() if s.get("loss")}

    @property
    def candidates(self) -> list[str]:
        """The eligible standbys in an election's order: by WAL, priority and name."""
        eligible = [
            name
            for name, refusal in self.refusals.items()
            if "cannot be promoted" not in refusal and self.answers[name]["loss"]["lsn"]
        ]
        return sorted(eligible, key=self._rank, reverse=True)

    def _rank(self, name: str) -> tuple[int, int, int]:
        status = self.answers[name]
        priority = int(status.get("tags", {}).get("failover_priority", 1))
        return status["loss"]["timeline"], parse_lsn(status["loss"]["lsn"]), priority

    @property
    def is_served(self) -> bool:
        """Whether the register's primary is open to clients, or its standby leader runs. The field
        `serving` of another member's status does not tell: it outlasts the primary."""
        name = self.register.primary.name
        member = self.members.get(name)
        if member is None or not self.has_old_primary or self.register.electing:
            return False
        if self.register.follows:
            return member["state"] in ("streaming", "running")
        own = self.answers.get(name)
        is_current = own is None or (own["term"] == self.register.term and not own["dcs"]["lost"])
        return is_current and bool(member["serving"])

    @property
    def lacks_standbys(self) -> bool:
        """Whether the primary's commits wait for synchronous standbys that do not stream."""
        if not self.register.term:
            return False
        sync_set, members = self.register.sync_set, self.members
        states = [members[m.name]["state"] for m in sync_set.members if m in self.voters]
        return sync_set.strict or states.count("streaming") < sync_set.k
