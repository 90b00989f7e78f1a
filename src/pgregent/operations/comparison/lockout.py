"""Keeps a standby's new pg_hba.conf from rejecting the members that would follow it."""

import asyncio
from collections.abc import Collection, Mapping, Sequence

from pgregent.common.adapters import dns
from pgregent.core.errors import Refused
from pgregent.postgres.conf import hba_logins


def require_members_admitted(
    before: Sequence[str], after: Sequence[str], *, hosts: Collection[str], roles: Mapping[str, str]
) -> None:
    """Raise Refused if the records `after` reject a login that those `before` admit. The agents on
    `hosts` log in to each database in `roles` with its role."""
    for host in sorted(filter(None, hosts)):
        for address in _addresses(host):
            for database, user in roles.items():
                login = hba_logins.Login(user=user, database=database, address=address)
                if hba_logins.may_log_in(before, login) and not hba_logins.may_log_in(after, login):
                    raise Refused(
                        f"the pg_hba to be copied rejects the role {user} from {host} for "
                        f"{database!r}, which that member needs after a failover: add a line for "
                        "it on the server that has that file, and run the command again"
                    )


def _addresses(host: str) -> Sequence[str | None]:
    """None stands for an address that is not known."""
    try:
        return asyncio.run(dns.addresses(host))
    except OSError:
        return (None,)
