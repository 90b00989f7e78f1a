"""What the alert about each kind of finding says. The metrics give these texts to Prometheus.

They come from the table of kinds alone. A finding's own text or remedy could name a role, a path or
an address, and would begin a new series with each change.
"""

from collections.abc import Iterator, Mapping

from pgregent.common.manual.references import REFERENCE, address
from pgregent.member.health.finding_kinds import KINDS, PRIVATE, PRIVATE_KIND

_PUBLIC = {name: kind for name, kind in KINDS.items() if not kind.private} | {PRIVATE: PRIVATE_KIND}


def alert_texts(manual: str) -> Iterator[Mapping[str, str]]:
    """Yield each public kind with its summary, its first step, and the address of its section below
    the URL `manual`."""
    for name, kind in _PUBLIC.items():
        step, _, reference = kind.remedy.rpartition("; see ")
        if kind.details_from:
            step = f"run `pgregent {kind.details_from}` for the details; {step}"
        runbook = REFERENCE.sub(lambda one: address(one["page"], one["anchor"], manual), reference)
        yield {"kind": name, "summary": kind.summary, "remedy": step, "runbook": runbook}
