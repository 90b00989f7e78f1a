"""What the members' sites mean for an update: when their settings can be stored, which standbys
have to be synchronous, and whether the result is what the values ask for."""

from collections.abc import Mapping, Sequence
from typing import Any

from pgregent.common.messages.status import Status
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.settings import CrossSite
from pgregent.operations.client.members import require_register

_MODE = "synchronous_cross_site"
KEYS = (_MODE, "sites", "failback")
"""The keys of the dynamic configuration that depend on the members' sites."""
REFUSALS = ("unknown_site", "unknown_member")
"""The codes with which agents refuse these keys until the members fit them."""


def expected_synchronous(status: Status, standbys: Sequence[str]) -> Sequence[str]:
    """Return the standbys that a healthy cluster has in its sync sets. `status` is the primary's.
    The other standbys only stream, but can take over as well."""
    sites = [site.members for site in status.sites.values()]
    own = next((names for names in sites if status.name in names), None)
    if own is None:
        return standbys
    local = [name for name in standbys if name in own]
    remote = [name for name in standbys if name not in own and any(name in s for s in sites)]
    present = {m.name for sync_set in require_register(status).sync_sets for m in sync_set.members}
    return {
        CrossSite.ANY: standbys,
        CrossSite.PREFER_REMOTE: remote or standbys,
        CrossSite.REMOTE_ONLY: remote,
        CrossSite.PREFER_LOCAL: local or standbys,
        CrossSite.LOCAL_ONLY: local,
        CrossSite.BALANCED: [name for name in standbys if name in present] or standbys,
    }[CrossSite(status.synchronous_cross_site)]


def require_in_force(wanted: Mapping[str, Any], names: Sequence[str], status: Status) -> None:
    """Raise Unavailable until the wanted mode is in force, and Refused if it cannot be with these
    members. Agents check only changes of it, so not the configuration of a new cluster."""
    mode = str(wanted.get(_MODE) or CrossSite.ANY.value).lower()
    if mode == CrossSite.ANY.value or status.standby_leader:
        return
    if status.synchronous_cross_site != mode:
        raise Unavailable("primary", f"has not applied {_MODE}: {mode} yet")
    sites = status.sites
    for name in names:
        if not any(name in site.members for site in sites.values()):
            site = (member := status.member(name)) and member.site
            why = f'is in "{site}", which settings.sites does not list' if site else "has no site"
            raise Refused(f"{_MODE}: {name} {why}", "unknown_site")
    if not CrossSite(mode).promises_two_sites:
        return
    if len(sites) < 2:
        raise Refused(
            f"{_MODE}: all members are in site {next(iter(sites))}, so its loss could lose "
            f"commits; set settings.{_MODE} to any, or move a standby to another zone by deleting "
            "its claim and its pod while the other members are healthy",
            "unknown_site",
        )
    for name, site in sites.items():
        if site.loses_commits:
            raise Unavailable(f"site {name}", f"if it failed now, {site.text}")
