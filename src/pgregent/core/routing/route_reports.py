"""The routing reports that agents send to gates (client proxies) which lack the cluster's signing
key."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register, Term

PATH = "/pgregent/routes"
NUMBER_HEADER = "Pgregent-Gate-Number"
"""The lowest number that no other gate of the agent has. Gates spread their readers by it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RouteReport:
    """One report in the stream from an agent to a gate. Other releases rely on the field names."""

    scope: str
    register: Register
    member: Record
    """The agent's own record, without its register."""
    api_urls: Mapping[str, str]
    hold_timeout: float
    primary: Record | None = None
    """The primary's recent record in this term, for gates that get no stream from its agent."""
    identities: tuple[str, ...] = ()
    """The IDs of the members' state directories. They identify a standby cluster, whose register
    names only its leader."""
    trusted_cas: tuple[str, ...] = ()
    """The SHA-256 of each CA that the members trust; empty if there are many."""
    former_system_id: str = ""
    """The system identifier before the cluster's last major upgrade."""


def routing_record(record: Record) -> Record:
    """A copy of a heartbeat record with only the fields that routing needs, and without the
    register. The copy does not change when WAL advances."""
    is_primary = record.register is not None and record.register.primary == record.incarnation
    return Record(
        record.incarnation,
        0,
        record.state,
        streaming=record.streaming,
        serving=record.serving,
        admits_clients=record.admits_clients,
        takes_reads=record.takes_reads,
        answered_ago=min(record.answered_ago, 1.0) if record.state is PgState.UNKNOWN else 0.0,
        host=record.host,
        port=record.port,
        why=record.why if is_primary and not record.serving else "",
        lagging=record.lagging,
        site=record.site,
    )


def routing_register(register: Register) -> Register:
    """A smaller copy of the register for gates. Its history keeps one term for each member that has
    been the primary, which is enough to recognise the cluster."""
    terms = {
        t.primary.base: Term(term=t.term, primary=t.primary, parent=0, start=0, at=t.at)
        for t in register.terms
    }
    return replace(register, terms=tuple(terms.values()), upgrade=None, demotion=None, others={})


def urgent_part(record: Record) -> tuple[int, bool, bool] | None:
    """A record's term, and whether it shows an election and accepts clients as the primary. A
    change in them is sent to gates at once; any other change waits for the next keep-alive."""
    if (register := record.register) is None:
        return None
    return register.term, register.electing, record.serving or record.admits_clients
