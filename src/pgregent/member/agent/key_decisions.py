"""Decides which keys all members have, and whether the replication password's key is needed.

A weak key gets its power back only through a member's record, which comes from the DCS or is signed
with an accepted key. Anyone on the network could forge a refusal, so a refusal makes a member ask
for that key only if it has no better one in common with the others.
"""

from collections.abc import Mapping
from enum import Enum

from pgregent.common.ports.keyring import AgentKeys


class Standing(Enum):
    """What another member has shown about this member's own key. The values complete a sentence."""

    PROVED = "has the same key"
    DIFFERENT = "has other passwords, or another pgregent.key"
    SILENT = "does not answer"


def needs_weak_key(
    own: AgentKeys, agreed: AgentKeys | None, standings: Mapping[str, Standing]
) -> bool:
    """Whether this member asks the others to let the watcher's key speak for a member."""
    has_passwords_key = own.is_weak or own.has_weak_form
    has_better = agreed is not None and not agreed.is_weak
    return has_passwords_key and not has_better and Standing.DIFFERENT in standings.values()


def agreed_keys(
    own: AgentKeys,
    agreed: AgentKeys | None,
    standings: Mapping[str, Standing],
    *,
    is_weak_needed: bool,
) -> AgentKeys | None:
    """Return the keys that all members have; None while that is unknown. `standings` has every
    other registered member."""
    found = set(standings.values())
    if is_weak_needed and own.has_weak_form:
        return AgentKeys.weak((agreed or own).watcher)
    if found <= {Standing.PROVED}:
        return own
    if agreed is not None or Standing.DIFFERENT in found:
        return agreed
    # There is no earlier key to keep, and this one has to survive a later change of the file.
    return own if found != {Standing.SILENT} else None


def why_unsettled(
    own: AgentKeys, agreed: AgentKeys | None, standings: Mapping[str, Standing]
) -> str:
    """Return which key is accepted because of which members; empty if it is only the own one."""
    lacking = {name: one for name, one in standings.items() if one is not Standing.PROVED}
    if agreed is None or agreed == own or not lacking:
        return ""
    causes = " and ".join(f"{name} {lacking[name].value}" for name in sorted(lacking))
    if agreed.is_weak and agreed.member == own.watcher:
        return f"the replication password is enough to control its agent, because {causes}"
    return f"its agent still accepts an earlier key, because {causes}"
