"""Determines from the manual which synchronous standby set a healthy cluster must end up with."""

from collections.abc import Sequence

from pgregent.core.types.register import SyncSet
from pgregent.core.types.settings import CrossSite, Settings


def is_settled_set(sync_set: SyncSet, primary: Settings, standbys: Sequence[Settings]) -> bool:
    """Return whether this set is the right one while these standbys stream from the primary."""
    names = {member.name for member in sync_set.members}
    if not primary.synchronous:
        return (sync_set.k, names) == (0, {one.name for one in standbys})
    k, mode = primary.synchronous_node_count, primary.cross_site if primary.site else CrossSite.ANY
    able = [one for one in standbys if not one.nosync]
    remote = [one for one in able if one.site not in ("", primary.site)]
    local = [one for one in able if one.site == primary.site]
    if mode is CrossSite.BALANCED:
        sites = {one.site for one in remote if one.name in names}
        spreads = len(sites) == min(k, len({one.site for one in remote}))
        return sync_set.k == len(names) == min(k, len(able)) and spreads
    first = able if mode is CrossSite.ANY else remote if mode.promises_two_sites else local
    is_exclusive = mode in (CrossSite.REMOTE_ONLY, CrossSite.LOCAL_ONLY)
    rest = [] if is_exclusive else [one for one in able if one not in first]
    if first and len(first) < k and rest:
        return sync_set.k == len(names) == k and names > {one.name for one in first}
    chosen = first or rest
    if len(chosen) < primary.minimum_k:
        may_be_alone = primary.strict_after_first_standby and not chosen
        return sync_set.strict or (may_be_alone and sync_set.is_alone)
    ranks = sorted(one.sync_priority for one in chosen if not one.nofailover)
    least = ranks[-k] if len(ranks) >= k else 0
    wanted = {one.name for one in chosen if one.sync_priority >= least}
    return (sync_set.k, names) == (min(k, len(chosen)), wanted)
