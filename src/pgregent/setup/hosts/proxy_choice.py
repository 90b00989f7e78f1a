"""What the operator has chosen for the proxies of a host whose cluster was created with open ones.

`install` records the choice, and applies it to every later folder. The agent reads it for `doctor`.
"""

from typing import Literal

from pydantic import BaseModel, ConfigDict, ValidationError

from pgregent.core.errors import Refused
from pgregent.setup.hosts.merge import read_text
from pgregent.setup.hosts.services import ETC, MANIFEST, Manifest

RECORD = ETC / "proxies.json"
Wish = Literal["closed", "kept"]


class Choice(BaseModel):
    model_config = ConfigDict(frozen=True)

    proxies: Wish
    shows_certificate: bool = False
    """Whether this host's programs show its certificate to PostgreSQL. Others may demand it."""
    certified: tuple[str, ...] | None = None
    """The members from which this one demands a certificate; None if the cluster can use none."""

    def awaited(self, host: Manifest) -> list[str]:
        """Return the members through whose HAProxy the agents' passwords still suffice."""
        if self.proxies == "kept" or self.certified is None:
            return []
        return [name for name in host.members if name not in self.certified]


def has_choice(host: Manifest) -> bool:
    """Whether the folder's own files leave proxies open."""
    return "haproxy" in host.services and not host.closed_proxies


def recorded() -> Choice | None:
    """Return this host's choice; None if the operator has made none. Raises Refused."""
    text = read_text(RECORD)
    try:
        return None if text is None else Choice.model_validate_json(text)
    except ValidationError:
        raise Refused(f"{RECORD} is damaged: restore it, or remove it", "damaged_file") from None


def installed_host() -> Manifest | None:
    """Return what `install` has put on this host. Raises Refused."""
    text = read_text(ETC / MANIFEST)
    return None if text is None else Manifest.parse(text, ETC / MANIFEST)


def what_is_open(scope: str, name: str) -> str:
    """Say what is open on this member's host, unless the operator has kept it. Raises Refused."""
    host = installed_host()
    if host is None or (host.scope, host.name) != (scope, name) or not has_choice(host):
        return ""
    if (choice := recorded()) is None:
        return "its proxies listen on all addresses, and pg_hba takes their clients for members"
    if awaited := choice.awaited(host):
        return f"the superuser's password still suffices through HAProxy on {', '.join(awaited)}"
    return ""
