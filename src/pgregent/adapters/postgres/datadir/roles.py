"""Creates the roles with which the agents log in, once in each cluster that is new to them.

A file in the data directory shows that this is due.
"""

from pathlib import Path

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.atomic_files import Owner, remove_file, write_file
from pgregent.adapters.postgres.queries import roles as role_queries
from pgregent.adapters.postgres.server_config import ServerConfig

_DUE = "roles.due"


def set_due(data_dir: Path, owner: Owner | None) -> None:
    """Have the next start of the server as a primary create the roles."""
    write_file(data_dir / _DUE, "", owner)


async def create_if_due(config: ServerConfig) -> None:
    """Create the roles, or give those that exist their passwords, in the server that runs now.
    Raises Refused, Unavailable."""
    due = config.data_dir / _DUE
    if not due.exists():
        return
    async with sql.session(
        config.local,
        config.superuser,
        timeout=5.0,
        superuser=True,
        # No standby can stream, and confirm this, before its role is there.
        settings={"synchronous_commit": "local"},
    ) as conn:
        if config.replication.user != config.superuser.user:
            await role_queries.ensure_role(conn, config.replication, replication=True)
        if config.rewinder.user not in (config.replication.user, config.superuser.user):
            await role_queries.ensure_role(conn, config.rewinder)
        if config.rewinder.user != config.superuser.user:
            await role_queries.grant_rewind(conn, config.rewinder.user)
    remove_file(due)
