"""Opens the connections that a member needs after a restart or a failover, and closes them."""

import asyncio
import random
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.ports.unchecked import Unchecked
from pgregent.common.utilities.login_errors import CROWDED
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.doctor.probe_results import FailedLogin
from pgregent.postgres.connections import sql
from pgregent.postgres.queries.roles import REWIND_FUNCTIONS

LOGIN_S = 5.0
_CROWDED_ATTEMPTS = 3
"""The other members try at the same time, and may hold the last free connection for a moment."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Login:
    """See FailedLogin."""

    role: str
    credentials: sql.Credentials
    member: str
    server: sql.Server
    from_file: bool = False


def needed_logins(
    config: ServerConfig, upstreams: Mapping[str, sql.Server], *, rewinds: bool
) -> Iterator[Login]:
    """Yield the logins to this member's own server, and to those that it may have to follow."""
    yield Login(
        role="superuser", credentials=config.superuser, member=config.name, server=config.local
    )
    roles = {"replication": config.replication}
    if config.superuser.has_secret:
        roles["superuser"] = config.superuser
    if (rewinds or not config.superuser.has_secret) and config.rewind_role != roles.get(
        "superuser"
    ):
        roles["rewind"] = config.rewind_role
    for member, server in upstreams.items():
        yield from (
            Login(role=role, credentials=one, member=member, server=server)
            for role, one in roles.items()
        )
    if (cluster := config.upstream_cluster) is not None and cluster.host:
        yield Login(
            role="replication",
            credentials=config.replication,
            member="",
            server=sql.Server(cluster.host, cluster.port),
        )


async def try_logins(logins: list[Login], unchecked: list[Unchecked]) -> tuple[FailedLogin, ...]:
    """Return those that fail. Each server gets one connection at a time."""
    failed: dict[int, FailedLogin] = {}

    async def on_server(member: str) -> None:
        for number, login in enumerate(logins):
            if login.member != member:
                continue
            try:
                error = await _login_error(login)
            except TimeoutError:
                what = f"logins to {member or 'the upstream cluster'}"
                unchecked.append(
                    Unchecked(what=what, why=f"no answer within {time_limit(LOGIN_S):g} s")
                )
                return
            if error:
                user = login.credentials.user
                failed[number] = FailedLogin(
                    role=login.role,
                    user=user,
                    member=member,
                    error=error,
                    from_file=login.from_file,
                )

    await asyncio.gather(*map(on_server, {login.member for login in logins}))
    return tuple(failed[number] for number in sorted(failed))


async def _login_error(login: Login) -> str:
    """Return why the login fails; empty if it works. Raises TimeoutError."""
    error = ""
    for _ in range(_CROWDED_ATTEMPTS):
        if error:
            await asyncio.sleep(random.uniform(0.1, 0.5))
        try:
            async with asyncio.timeout(time_limit(LOGIN_S)):
                return await _log_in(login)
        except (Refused, Unavailable) as failure:
            error = sql.server_message(failure)
        if not CROWDED.search(error):
            break
    return error


async def _log_in(login: Login) -> str:
    credentials = login.credentials
    database = ""
    if login.role == "replication":
        credentials = credentials.for_replication()
        database = "replication"
    is_own = login.role == "superuser"
    async with sql.session(
        login.server, credentials, timeout=2 * LOGIN_S, dbname=database, superuser=is_own
    ) as conn:
        if login.role != "rewind":
            return ""
        query = (
            t"SELECT name FROM unnest({list(REWIND_FUNCTIONS)}::text[]) name "
            t"WHERE NOT has_function_privilege(name, 'EXECUTE')"
        )
        denied = await sql.value(conn, query, timeout=2 * LOGIN_S)
    return f"pg_rewind needs EXECUTE on {denied}" if denied else ""
