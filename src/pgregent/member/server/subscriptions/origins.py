"""Finds the subscriptions that are not in pg_subscription, such as those of pglogical.

Each has a replication origin. That catalog is shared by all databases, and standbys have it too.
PostgreSQL does not show which process holds an origin, so a disabled subscription counts as well.
"""

from collections.abc import Sequence

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import SUBSCRIPTION_UNPROTECTED
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.subscriptions.catalog import listed, quoted
from pgregent.postgres.queries.origins import read_origins

CHECK_EVERY = 5.0
IDLE_CHECK_EVERY = 60.0
"""Seconds between checks while the server writes no WAL, and so gets no new origin."""
CHECK_AFTER = 1.0
"""Seconds by which the first check is put off, so that it delays no new primary's commits."""

_OF_PGLOGICAL = "pgl_"


def is_of_pglogical(origin: str) -> bool:
    return origin.startswith(_OF_PGLOGICAL)


def named(origins: Sequence[str]) -> str:
    """Return the words for these origins in a message."""
    noun = "origin" if len(origins) == 1 else "origins"
    return f"replication {noun} {listed([quoted(origin) for origin in origins])}"


def warnings_about(origins: Sequence[str]) -> tuple[str, ...]:
    """Say what a failover can do to the subscriptions with these origins."""
    of_pglogical = [origin for origin in origins if is_of_pglogical(origin)]
    others = [origin for origin in origins if not is_of_pglogical(origin)]
    found: list[str] = []
    if of_pglogical:
        found.append(
            f"a failover can lose rows that pglogical has received ({named(of_pglogical)}): it "
            "confirms them to its provider before a standby has them"
        )
    if others:
        found.append(
            f"a failover can lose rows that were received with the {named(others)}, if the program "
            "that applies them does not wait for a standby"
        )
    return tuple(found)


class OtherSubscriptions:
    """Keeps the origins of a primary up to date."""

    def __init__(self, observer: Observer, runner: Runner) -> None:
        self._observer = observer
        self._work = runner.add(WorkPlan(name="reading the replication origins", delay=CHECK_AFTER))
        self._checked: object = None
        """The WAL position at the last check."""
        self.origins: tuple[str, ...] = ()

    @property
    def problems(self) -> tuple[Problem, ...]:
        if self._observer.config.rehearsal is not None:
            return ()
        texts = warnings_about(self.origins)
        return tuple(Problem(kind=SUBSCRIPTION_UNPROTECTED, text=text) for text in texts)

    def start_due_task(self, seen: Postgres) -> None:
        """Start a check, if one is due. A slow answer of the server changes nothing."""
        if seen.state is PgState.PRIMARY:
            is_idle = seen.position == self._checked
            if self._work.is_due(IDLE_CHECK_EVERY if is_idle else CHECK_EVERY):
                self._checked = seen.position
                self._work.start(self._read)
        elif seen.state is not PgState.UNKNOWN:
            self.cancel()

    def cancel(self) -> None:
        """Forget the origins, because the server is no primary, or the agent stops."""
        self._work.cancel()
        self.origins = ()

    async def _read(self) -> None:
        async with self._observer.connection() as conn:
            self.origins = await read_origins(conn)
