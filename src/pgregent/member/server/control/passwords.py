"""Gives the agents' roles the passwords of the configuration, when those have changed.

A role has one password, and a new configuration reaches one member after the other. So each agent
goes on using the old password, with the new one as its second choice, until its own server's
pg_authid has the new one. The primary's agent alters the role once every member has it. It never
replaces a password other than the old one: somebody else has chosen that.
"""

import logging
from collections.abc import Awaitable, Callable
from dataclasses import replace

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.utilities.asyncio_tasks import FileRunner, now
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import WORK_FAILING
from pgregent.member.server.conf import saved_passwords
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections.sql import Credentials
from pgregent.postgres.queries import roles as role_queries

log = logging.getLogger("pgregent")

CHECK_EVERY = 0.2
ASK_EVERY = 2.0
"""Seconds between looks at pg_authid, and between the primary's questions, during a change."""
REPORT_AFTER = 600.0
"""Seconds that an operator has to bring a new password to all members, before it is a problem."""


class PasswordChange:
    """`use` makes the server's configuration use these credentials for their role.
    `find_obstacle` returns why a role cannot get a password yet."""

    def __init__(
        self,
        config: Callable[[], ServerConfig],
        use: Callable[[Credentials], Awaitable[None]],
        observer: Observer,
        runner: Runner,
        files: FileRunner,
        *,
        find_obstacle: Callable[[str, str], Awaitable[str]],
    ) -> None:
        self._config = config
        self._use = use
        self._observer = observer
        self._files = files
        self._find_obstacle = find_obstacle
        pauses = Backoff(first=CHECK_EVERY, limit=CHECK_EVERY)
        self._work = runner.add(
            WorkPlan(name="changing the roles' passwords", interval=CHECK_EVERY, backoff=pauses)
        )
        self._asked_at: dict[str, float] = {}
        self._saved: object = None
        self._save_error = ""
        self._obstacles: dict[str, tuple[str, float]] = {}
        """For each role, the message about its wait, and when the wait began."""

    @property
    def problems(self) -> tuple[Problem, ...]:
        overdue = (text for text, at in [*self._obstacles.values()] if now() - at >= REPORT_AFTER)
        return tuple(
            Problem(kind=WORK_FAILING, text=text) for text in (*overdue, self._save_error) if text
        )

    def start_due_task(self, seen: Postgres) -> None:
        """Start the next check, if a password is being changed or has not been saved."""
        config = self._config()
        is_changing = any(role.new_password for role in config.roles)
        if seen.state is not PgState.PRIMARY or not is_changing:
            self._obstacles = {}
        has_work = is_changing or self._saved != _to_save(config)
        if has_work:
            self._work.start_if_due(self._check, seen.state)
        else:
            self._work.forget_failures()

    def cancel(self) -> None:
        self._work.cancel()

    async def _check(self, state: PgState) -> None:
        failures: list[Exception] = []
        if state in (PgState.PRIMARY, PgState.STANDBY):
            for role in {role.user: role for role in self._config().roles}.values():
                if role.new_password:
                    try:
                        await self._advance(role, is_primary=state is PgState.PRIMARY)
                    except (Refused, Unavailable) as error:
                        failures.append(error)
        config = self._config()
        if self._saved != (saving := _to_save(config)):
            try:
                await self._files(saved_passwords.save, config)
                self._saved = saving
                self._save_error = ""
            except Refused as refused:
                self._save_error = f"could not save the roles' passwords: {refused}"
        if failures:
            raise failures[0]

    async def _advance(self, role: Credentials, *, is_primary: bool) -> None:
        async with self._observer.connection() as conn:
            stored = await role_queries.stored_password(conn, role.user)
        old = role.old_password
        new = role.new_password
        is_changed = role_queries.is_stored_as(stored, role.user, new)
        if not is_changed and role_queries.is_stored_as(stored, role.user, old):
            if not (is_primary and await self._alter(role)):
                return
            is_changed = True
        self._obstacles.pop(role.user, None)
        if is_changed:
            log.info("role %s has its new password", role.user)
        # With LDAP, for example, pg_authid does not tell which password is valid.
        other = "" if is_changed else old
        await self._use(replace(role, password=new, other_password=other, new_password=""))

    async def _alter(self, role: Credentials) -> bool:
        """Return whether the role has got its new password."""
        if now() - self._asked_at.get(role.user, float("-inf")) < ASK_EVERY:
            return False
        self._asked_at[role.user] = now()
        if not (obstacle := await self._find_obstacle(role.user, role.new_password)):
            try:
                async with self._config().local_session() as conn:
                    await role_queries.set_password(conn, role.user, role.new_password)
                return True
            except (Refused, Unavailable) as error:
                obstacle = str(error)
        text = f"role {role.user} keeps its old password: {obstacle}"
        before, since = self._obstacles.get(role.user, ("", now()))
        self._obstacles[role.user] = text, since
        if text != before:
            log.info("%s", text)
        return False


def _to_save(config: ServerConfig) -> object:
    return config.pgbouncer_auth_file, [(role.user, role.old_password) for role in config.roles]
