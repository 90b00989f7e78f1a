"""Finds the clones of a run, and decides which of them a fault or a command made necessary.

The input is a journal of what the agents began and what the rig did, in order. It has no times,
because a fault may shift an agent's clock. An agent's own reason is only quoted.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

FIRST_START = "first start"
REINIT = "reinit"
INTERRUPTED_REWIND = "interrupted rewind"


@dataclass(frozen=True, slots=True)
class RewindBegan:
    """pg_rewind is started. `source` is empty if that is a server of another cluster."""

    member: str
    source: str


@dataclass(frozen=True, slots=True)
class CloneBegan:
    """An attempt to replace the member's data has begun. `why` is what its agent says."""

    member: str
    why: str


@dataclass(frozen=True, slots=True)
class Followed:
    """The member's server runs as a standby, so its rewind or its clone is over."""

    member: str


@dataclass(frozen=True, slots=True)
class Cause:
    """The rig has done something that justifies one clone of the member before `Recovered`."""

    member: str
    name: str


@dataclass(frozen=True, slots=True, eq=False)
class Fault:
    """A fault begins that can break a rewind to or from `hosts`, or any rewind if that is None."""

    hosts: frozenset[str] | None


@dataclass(frozen=True, slots=True)
class Healed:
    fault: Fault


@dataclass(frozen=True, slots=True)
class Recovered:
    """All members work again. Nothing that has happened so far justifies a later clone."""


Entry = RewindBegan | CloneBegan | Followed | Cause | Fault | Healed | Recovered


@dataclass(frozen=True, slots=True)
class Clone:
    """`cause` is what made the clone necessary. It is empty for a needless one."""

    member: str
    why: str
    cause: str = ""


def judge(journal: Iterable[Entry]) -> list[Clone]:
    """Return the clones up to the last `Recovered`, each with its cause."""
    clones: list[Clone] = []
    period: list[Entry] = []
    for entry in journal:
        if isinstance(entry, Recovered):
            clones += _with_causes(_clones(period), period)
            period = []
        else:
            period.append(entry)
    return clones


def _clones(period: Sequence[Entry]) -> list[Clone]:
    """Return the clones, with a cause for those that follow an interrupted rewind. Repeated
    attempts count as one clone."""
    clones: list[Clone] = []
    faults: set[Fault] = set()
    rewinds: dict[str, RewindBegan] = {}
    interrupted: set[str] = set()
    cloning: set[str] = set()
    for entry in period:
        match entry:
            case Fault():
                faults.add(entry)
            case Healed(fault):
                faults.discard(fault)
            case RewindBegan(member):
                # Another attempt shows that the earlier one has left the data usable.
                interrupted.discard(member)
                rewinds[member] = entry
            case Followed(member):
                interrupted.discard(member)
                cloning.discard(member)
                rewinds.pop(member, None)
            case CloneBegan(member, why) if member not in cloning:
                cloning.add(member)
                cause = INTERRUPTED_REWIND if member in interrupted else ""
                clones.append(Clone(member, why, cause))
            case _:
                pass
        interrupted |= {r.member for r in rewinds.values() for f in faults if _hits(f, r)}
    return clones


def _hits(fault: Fault, rewind: RewindBegan) -> bool:
    hosts = fault.hosts
    return (
        hosts is None or not rewind.source or not hosts.isdisjoint((rewind.member, rewind.source))
    )


def _with_causes(clones: Sequence[Clone], period: Sequence[Entry]) -> list[Clone]:
    """The rig may learn of a cause only after the clone, so their order does not matter."""
    unused = [entry for entry in period if isinstance(entry, Cause)]
    judged: list[Clone] = []
    for clone in clones:
        cause = next((cause for cause in unused if cause.member == clone.member), None)
        if clone.cause or cause is None:
            judged.append(clone)
        else:
            unused.remove(cause)
            judged.append(replace(clone, cause=cause.name))
    return judged


def needless(clones: Iterable[Clone]) -> list[str]:
    """Return a description of each needless clone."""
    return [
        f'{clone.member} was cloned without need; its agent says: "{clone.why}"'
        for clone in clones
        if not clone.cause
    ]


def totals(clones: Sequence[Clone]) -> str:
    """Return the number of clones, and how many each cause has."""
    counts = Counter(clone.cause or "NEEDLESS" for clone in clones)
    causes = ", ".join(f"{cause}: {count}" for cause, count in counts.most_common())
    return f"{len(clones)} clone{'s' * (len(clones) != 1)}" + (f" ({causes})" if causes else "")
