"""Reads from Patroni's keys in the DCS which Patronis and agents are running."""

from collections.abc import Mapping

from pgregent.common.ports.dcs import Versioned
from pgregent.member.agent.patroni_keys import documents

Entries = Mapping[str, Versioned]
"""The keys under <namespace>/<scope>, by their full paths."""


def running_patronis(entries: Entries, base: str, *, leader_counts: bool = True) -> tuple[str, ...]:
    """Return the members where Patroni is running: its `leader` and member keys vanish on exit.

    Pass `leader_counts=False` where a pgregent agent may have left the key `leader`.
    """
    names = _members(entries, base)
    theirs = {name for name, value in names.items() if not documents.is_from_pgregent(value)}
    if leader_counts and (leader := entries.get(f"{base}/leader")) is not None:
        name = leader.value.decode(errors="replace")
        if name not in names:
            theirs.add(name)
    return tuple(sorted(theirs))


def running_agents(entries: Entries, base: str) -> tuple[str, ...]:
    """Return the members where a pgregent agent is running: its key vanishes when it exits."""
    members = _members(entries, base).items()
    return tuple(sorted(name for name, value in members if documents.is_from_pgregent(value)))


def _members(entries: Entries, base: str) -> dict[str, bytes]:
    prefix = f"{base}/members/"
    return {k.removeprefix(prefix): e.value for k, e in entries.items() if k.startswith(prefix)}
