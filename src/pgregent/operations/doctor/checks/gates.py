"""Checks the gates that subscribe to the agents."""

from collections.abc import Iterator

from pgregent.core.types.gate_status import GateStatus
from pgregent.member.health.findings import Finding, finding, format_list
from pgregent.operations.doctor.facts import Cluster


def list_gates(cluster: Cluster | None) -> tuple[GateStatus, ...]:
    """Return each gate once. Subscribers without a name on one host count as one."""
    facts = cluster.facts.values() if cluster else ()
    found = {gate.name or gate.address: gate for one in facts for gate in one.gates}
    return tuple(gate for _, gate in sorted(found.items()))


def check_gates(cluster: Cluster) -> Iterator[Finding]:
    gates = list_gates(cluster)
    for member in sorted({name for gate in gates for name in gate.unreachable}):
        names = format_list([gate.name for gate in gates if member in gate.unreachable])
        text = f"these gates cannot connect to its PostgreSQL: {names}"
        yield finding("gate_blocked", member, text)
    for member, facts in cluster.facts.items():
        own = {gate.name for gate in facts.gates}
        absent = [gate.name for gate in gates if gate.name and gate.name not in own]
        if absent and facts.has_all_gates:
            text = f"these gates do not hear its agent: {format_list(absent)}"
            yield finding("gate_blocked", member, text)
    if outdated := [gate.name for gate in gates if gate.lacks_ca]:
        text = f"these gates lack a CA that the members trust: {format_list(outdated)}"
        yield finding("gate_lacks_ca", None, text)
    if split := [gate.name for gate in gates if gate.has_rival]:
        text = f"these gates hear more than one cluster that accepts writes: {format_list(split)}"
        if primaries := sorted({address for gate in gates for address in gate.primaries}):
            text += f"; the primaries are {format_list(primaries)}"
        yield finding("gate_has_rival", None, text)
