"""Checks that one node acknowledges writes in each term, and no older term does after a newer one.

A term is a timeline. The check is sound for writes: once any client has an answer from a newer
term, the old primary can get no confirmation for a COMMIT that is sent later. Two things are
allowed: an old term's answer may arrive late, and a cut-off primary may still serve reads.
`stale_reads` checks for how long it does.
"""

from collections.abc import Iterable, Sequence

from pgregent.operations.drill.history import Attempt
from tests.rigs.cluster.checkers.history import Answered
from tests.rigs.cluster.checkers.rows import acknowledged


def terms(writes: Iterable[Answered]) -> list[str]:
    """Return what is wrong with the terms of all acknowledged writes, of any workload."""
    writes = [write for write in writes if write.outcome == "ok"]
    return late_acknowledgements(writes) + writers_of_terms(writes)


def late_acknowledgements(history: Iterable[Answered]) -> list[str]:
    """Report each acknowledged attempt that began after an acknowledgement in a newer term.

    A reply that was in transit when the newer term began is allowed, because its attempt began
    earlier.
    """
    acks = sorted((a for a in history if a.outcome == "ok"), key=lambda a: a.end)
    first_end = _first_ends(acks)
    found: list[str] = []
    for ack in acks:
        newer = [
            term
            for term, end in first_end.items()
            if ack.timeline is not None and term > ack.timeline and end < ack.start
        ]
        if newer:
            found.append(f"acknowledged after term {max(newer)} had begun: {ack}")
    return found


def writers_of_terms(history: Iterable[Answered]) -> list[str]:
    """Report each term in which more than one node acknowledged writes."""
    writers: dict[int, set[str]] = {}
    for ack in history:
        if ack.outcome == "ok" and ack.timeline is not None:
            writers.setdefault(ack.timeline, set()).add(ack.node)
    return _shared(writers)


def shared_terms(history: Iterable[Attempt], *through_entry: str) -> list[str]:
    """Report each term in which direct connections to more than one node got acknowledgements.
    `through_entry` names the paths to ignore, because they go through an entry point."""
    writers: dict[int, set[str]] = {}
    for ack in acknowledged(history):
        if ack.path not in through_entry and ack.timeline is not None:
            writers.setdefault(ack.timeline, set()).add(ack.path)
    return _shared(writers)


def stale_reads(
    reads: Iterable[Answered], writes: Iterable[Answered], lease_s: float
) -> tuple[list[str], list[str]]:
    """Find the reads that an older term answered after a newer term had acknowledged a write.

    Return two lists: the reads within `lease_s` of that write, which a cut-off primary may serve,
    and the later reads, which are violations.
    """
    acks = sorted((a for a in writes if a.outcome == "ok"), key=lambda a: a.end)
    first_end = _first_ends(acks)
    lawful: list[str] = []
    found: list[str] = []
    for read in reads:
        if read.outcome != "ok" or read.timeline is None:
            continue
        newer = [end for term, end in first_end.items() if term > read.timeline]
        age = read.start - min(newer, default=read.start)
        if age > 0:
            text = f"stale read, {age:.3f} s after a newer term had begun: {read}"
            (lawful if age <= lease_s else found).append(text)
    return lawful, found


def _first_ends(acks: Sequence[Answered]) -> dict[int, float]:
    first_end: dict[int, float] = {}
    for ack in acks:
        if ack.timeline is not None:
            first_end.setdefault(ack.timeline, ack.end)
    return first_end


def _shared(writers: dict[int, set[str]]) -> list[str]:
    return [
        f"term {term} had {len(names)} writers: {', '.join(sorted(names))}"
        for term, names in sorted(writers.items())
        if len(names) > 1
    ]
