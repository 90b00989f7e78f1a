"""Monitors the settings that commit safety depends on. Changes to the agent's own parameters, by
ALTER SYSTEM or in postgresql.conf, are reverted. Other unsafe settings are reported."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import LiteralString

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.utilities import parameter_names
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.booleans import is_on
from pgregent.core.backoff import Backoff
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import DURABILITY_REDUCED, MEMBER_UNFIT, READ_ONLY
from pgregent.member.server.conf import conf_files
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf.auto_conf import read_owned_settings
from pgregent.postgres.conf.setting_lines import parse_lines, value_text
from pgregent.postgres.connections import sql
from pgregent.postgres.formats import conf_format
from pgregent.postgres.queries.read_only import read_only_files

CHECK_EVERY = 10.0
CHECK_AFTER = 1.0
"""Seconds between a reload and the check, so that the queries do not delay an election."""
REVERT_PAUSES = Backoff(first=1.0, limit=8.0, steady=5)
MAX_LISTED = 5

_ASYNC_COMMITS: LiteralString = """
SELECT concat_ws(' in ', 'role ' || r.rolname, 'database ' || d.datname) AS whose
FROM pg_db_role_setting s
LEFT JOIN pg_roles r ON r.oid = s.setrole LEFT JOIN pg_database d ON d.oid = s.setdatabase
WHERE EXISTS (SELECT FROM unnest(s.setconfig) c
              WHERE c ~* '^synchronous_commit=(off|local|false|no|0)$')
ORDER BY 1
"""
# After a syntax error or an unknown name, PostgreSQL applies nothing.
_REJECTED: LiteralString = """
WITH f AS MATERIALIZED (SELECT * FROM pg_file_settings)
SELECT concat(sourcefile || ', line ' || sourceline || ': ', error) AS error FROM f
WHERE error IS NOT NULL AND NOT EXISTS (SELECT FROM f WHERE applied) ORDER BY seqno LIMIT 1
"""
_DURABILITY_PARAMETERS = ("fsync", "full_page_writes", "synchronous_commit")
_IS_READ_ONLY = Problem(
    kind=READ_ONLY,
    text="default_transaction_read_only is on in its configuration files, so clients cannot write",
)

log = logging.getLogger("pgregent")


class SettingsMonitor:
    """Checks the settings after each reload, and periodically. `reload` reloads the server."""

    def __init__(
        self,
        observer: Observer,
        runner: Runner,
        files: FileRunner,
        reload: Callable[[], Awaitable[None]],
    ) -> None:
        self._observer = observer
        self._files = files
        self._reload = reload
        name = "reverting changes to pgregent's settings"
        self._reverting = runner.add(WorkPlan(name=name, backoff=REVERT_PAUSES, report_after=5.0))
        self._checking = runner.add(WorkPlan(name="checking the settings", interval=CHECK_EVERY))
        self._loaded_at = 0.0
        self._problems: tuple[Problem, ...] = ()
        self._is_read_only = False
        self._read_only_as_of: float | None = None
        """The load of the files to which `_is_read_only` belongs."""

    def problems(self, seen: Postgres) -> tuple[Problem, ...]:
        is_read_only = self._is_read_only and seen.state is PgState.PRIMARY
        return (*self._problems, _IS_READ_ONLY) if is_read_only else self._problems

    def start_due_tasks(self, seen: Postgres, names: str) -> None:
        """Start the tasks that are due. `names` is the synchronous_standby_names last written."""
        if seen.state not in (PgState.PRIMARY, PgState.STANDBY):
            self.cancel_all()
            return
        reloaded = self._observer.loaded_at != self._loaded_at
        # The core handles changed synchronous_standby_names: it reapplies them, undoing the change.
        names_differ = seen.state is PgState.PRIMARY and seen.standby_names != names
        if reloaded and self._reverting.is_due():
            self._loaded_at = self._observer.loaded_at
            self._checking.make_due(after=CHECK_AFTER)
            self._reverting.start(self._revert, leave_names=names_differ)
        elif self._reverting.has_failed:
            self._reverting.start(self._revert, leave_names=names_differ)
        self._checking.start_if_due(self._check, synchronous=bool(seen.standby_names))

    def cancel_all(self) -> None:
        """Cancel all tasks, because the server or the agent stops."""
        self._reverting.cancel()
        self._checking.cancel()
        self._loaded_at = 0.0
        self._problems = ()
        self._is_read_only = False
        self._read_only_as_of = None

    async def _revert(self, *, leave_names: bool) -> None:
        config = self._observer.config
        if edited := await asyncio.to_thread(_was_edited, config):
            log.warning("reverting manual changes to pgregent's settings in postgresql.conf")
            await self._files(conf_files.write_static, self._observer.config)
        altered = await asyncio.to_thread(read_owned_settings, config.data_dir)
        if altered and not leave_names:
            await self._files(conf_files.strip_auto_conf, config)
        if edited or (altered and not leave_names):
            await self._reload()

    async def _check(self, *, synchronous: bool) -> None:
        async with self._observer.connection() as conn:
            rejected = await sql.fetch(conn, _REJECTED, timeout=2.0)
            weak = await sql.fetch(conn, _ASYNC_COMMITS, timeout=2.0) if synchronous else []
            # An edit of the files has no effect until they are loaded.
            if (loaded_at := self._observer.loaded_at) != self._read_only_as_of:
                rows = await read_only_files(conn, 2.0)
                self._is_read_only = any(is_on(row["value"]) for row in rows)
                self._read_only_as_of = loaded_at
        self._problems = (
            *(Problem(kind=MEMBER_UNFIT, text=_reload_error(row["error"])) for row in rejected),
            *_async_commit_problems([row["whose"] or "all roles" for row in weak]),
        )


def _reload_error(error: str) -> str:
    return f"PostgreSQL cannot reload its configuration, which blocks failover; correct {error}"


def _was_edited(config: ServerConfig) -> bool:
    """True if a safety or role parameter was edited in the agent's postgresql.conf."""
    text = (config.conf_dir / conf_format.POSTGRESQL_CONF).read_text(errors="replace")
    found = {line.name: line.value for line in parse_lines(text)}
    ours = config.all_parameters(config.name)
    changed = any(found.get(name) != value_text(ours[name]) for name in _DURABILITY_PARAMETERS)
    return changed or not parameter_names.ROLE.isdisjoint(found)


def _async_commit_problems(scopes: list[str]) -> list[Problem]:
    more = f" and {len(scopes) - MAX_LISTED} more" if len(scopes) > MAX_LISTED else ""
    named = ", ".join(scopes[:MAX_LISTED]) + more
    text = f"commits of {named} do not wait for a standby; RESET their synchronous_commit"
    return [Problem(kind=DURABILITY_REDUCED, text=text)] if scopes else []
