"""The lines of pg_hba.conf that admit a cluster's hosts."""

from collections.abc import Iterable


def of_agents(superuser: str, replicator: str) -> tuple[str, str]:
    """Return the databases and roles with which agents and standbys log in."""
    return f"all {superuser},{replicator}", f"replication {replicator}"


def admit(addresses: Iterable[str], *logins: str) -> list[str]:
    """Return a line for each address and login."""
    return [
        f"hostssl {who} {one}/{128 if ':' in one else 32} scram-sha-256"
        for one in addresses
        for who in logins
    ]
