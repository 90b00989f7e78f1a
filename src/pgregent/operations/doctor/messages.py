"""The requests of `pgregent doctor` to an agent. Their answers are encoded with `core.codec`."""

from dataclasses import dataclass

from pgregent.common.messages.request import Request
from pgregent.common.messages.signing import FACTS, PROBES, REGULAR_FACTS
from pgregent.operations.doctor.facts import Facts
from pgregent.operations.doctor.probe_results import Probes


@dataclass(frozen=True, kw_only=True)
class GatherFacts(Request[Facts]):
    """Read the state of the member's server, disks, certificates and DCS."""

    path = FACTS


@dataclass(frozen=True, kw_only=True)
class GatherRegularFacts(Request[Facts]):
    """Like GatherFacts, but cheap: with an earlier reading of the backups, and the last probes."""

    path = REGULAR_FACTS


@dataclass(frozen=True, kw_only=True)
class RunProbes(Request[Probes]):
    """Try whether the member could start again, and whether it can log in to the others."""

    path = PROBES

    only_logins: bool = False
