"""Creates the roles that the agents connect as, once per cluster that is new to pgregent.

A marker file in the data directory shows that this is still to be done.
"""

from pathlib import Path

from pgregent.common.utilities.atomic_files import Owner, remove_file, write_file
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import roles as role_queries

_DUE = "roles.due"


def request_creation(data_dir: Path, owner: Owner | None) -> None:
    """Request that the roles be created when the server next starts as a primary."""
    write_file(data_dir / _DUE, "", owner)


async def create_if_requested(config: ServerConfig) -> None:
    """Create the roles in the running server, or set the passwords of those that exist. Raises
    Refused, Unavailable."""
    due = config.data_dir / _DUE
    if not due.exists():
        return
    async with sql.session(
        config.local,
        config.superuser,
        timeout=5.0,
        superuser=True,
        # No standby can stream, and so confirm this commit, until its role exists.
        settings={"synchronous_commit": "local"},
    ) as conn:
        if config.replication.user != config.superuser.user:
            await role_queries.ensure_role(conn, config.replication, replication=True)
        if config.rewind_role.user not in (config.replication.user, config.superuser.user):
            await role_queries.ensure_role(conn, config.rewind_role)
        if config.rewind_role.user != config.superuser.user:
            await role_queries.grant_rewind(conn, config.rewind_role.user)
        if config.bootstrap.peer_superuser:
            await role_queries.create_missing_superuser(conn, config.bootstrap.peer_superuser)
    remove_file(due)
