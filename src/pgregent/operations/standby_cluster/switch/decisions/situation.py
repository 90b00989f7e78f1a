"""What the command knows of both sites when it decides."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Self

from pgregent.common.messages.status import MemberStatus, Status
from pgregent.core.types.cluster_switch import Phase
from pgregent.core.types.register import Register
from pgregent.operations.standby_cluster.switch.decisions.answers import Progress, ServerState

RECORD = "cluster_switch"
SECTION = "standby_cluster"


@dataclass(frozen=True, slots=True, kw_only=True)
class SwitchRecord:
    """The section `cluster_switch`; config/sections/cluster_switch.py explains its keys."""

    id: str
    phase: Phase
    host: str
    port: str
    term: int = 0
    lsn: int = 0
    abandoned_slots: tuple[str, ...] = ()

    @property
    def has_upstream_agents(self) -> bool:
        """Whether this is the new site's record, and agents run its upstream. Only such a record
        has the upstream's `term`."""
        return self.term > 0

    @classmethod
    def stored_in(cls, config: Mapping[str, Any]) -> Self | None:
        stored: Mapping[str, Any] = config.get(RECORD) or {}
        if not stored.get("phase"):
            return None
        return cls(
            id=str(stored.get("id")),
            phase=Phase(stored["phase"]),
            host=str(stored.get("host") or ""),
            port=str(stored.get("port") or ""),
            term=int(stored.get("term") or 0),
            lsn=int(stored.get("lsn") or 0),
            abandoned_slots=tuple(stored.get("abandoned_slots") or ()),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """One cluster. `status` is that of the agent with the newest register."""

    config: Mapping[str, Any]
    register: Register
    status: Status
    by_node: Mapping[str, Status | None]
    progress: Mapping[str, Progress] = frozendict()
    """That of the members that were asked, and have answered."""

    @property
    def record(self) -> SwitchRecord | None:
        return SwitchRecord.stored_in(self.config)

    @property
    def section(self) -> Mapping[str, Any]:
        return self.config.get(SECTION) or {}

    @property
    def has_upstream(self) -> bool:
        """Whether the configuration asks for a standby cluster. The register follows later."""
        return bool(self.section.get("host") or self.section.get("restore_command"))

    @property
    def leader(self) -> str:
        return self.register.primary.name

    @property
    def is_writable(self) -> bool:
        return self.status.verdict.condition == "writable"

    @property
    def members(self) -> dict[str, MemberStatus]:
        return {one.name: one for one in self.status.members}

    @property
    def successors(self) -> list[str]:
        """The leader, and the running members that are meant to stream and may take its place."""
        able = (
            name
            for name, status in sorted(self.by_node.items())
            if status and status.may_take_over and not status.tags.get("nostream")
        )
        return list(dict.fromkeys((self.leader, *able)))

    @property
    def leader_state(self) -> str:
        """The leader's own explanation of what it does."""
        member = self.members.get(self.leader)
        return f"{self.leader}: {member.why if member else 'no heartbeat'}"

    @property
    def last_primary(self) -> str:
        return self.register.demotion.primary.name if self.register.demotion else self.leader

    @property
    def logical_slots(self) -> Mapping[str, int] | None:
        """The slots of the last primary, or else the leader's copies; None if neither answers."""
        found = self.progress.get(self.last_primary) or self.progress.get(self.leader)
        return found.slots if found else None


@dataclass(frozen=True, slots=True, kw_only=True)
class Situation:
    new: Site
    old: Site | None
    """None if the upstream has no agents, or none answers."""
    why_no_old: str = ""
    servers: Sequence[ServerState] = ()
    """The servers of an upstream without agents, as the new site's leader sees them."""
