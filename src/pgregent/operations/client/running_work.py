"""Warns before a switchover or a restart of the DDL and the old transactions that it aborts."""

from collections.abc import Iterable, Iterator

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.operations import FindRunningWork
from pgregent.common.ports.postgres import RunningSession, RunningWork
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.output import listed, printable, warn
from pgregent.operations.client.target import Target

_INDEX_REMAINS = "An aborted statement with CONCURRENTLY can leave an invalid index."


def warn_of_running_work(target: Target, statuses: Statuses, members: Iterable[str]) -> None:
    for warning in running_work_warnings(target, statuses, members):
        warn(warning)


def running_work_warnings(
    target: Target, statuses: Statuses, members: Iterable[str]
) -> Iterator[str]:
    """Yield a warning for each member whose stop would abort such work. Never fails: a server that
    is unwell is a reason to stop it."""
    for name in members:
        status = statuses.by_node.get(name)
        if status is None or status.state != "running" or not status.checks_losses:
            continue
        found = _ask(target, name)
        if found.failure:
            yield f"Warning: could not check {name} for running work: {printable(found.failure)}"
        elif found.sessions:
            lines = [*map(_describe, found.sessions), *["and more"] * found.has_more]
            text = listed(f"Warning: this will abort the following work on {name}:", lines)
            is_concurrent = any("CONCURRENTLY" in one.command for one in found.sessions)
            yield f"{text}\n{_INDEX_REMAINS}" if is_concurrent else text


def _ask(target: Target, name: str) -> RunningWork:
    try:
        return target.ask(name, FindRunningWork())
    except (Refused, Unavailable) as error:
        return RunningWork(failure=str(error))


def _describe(session: RunningSession) -> str:
    minutes, seconds = divmod(session.seconds, 60)
    age = f"{minutes} min" if minutes else f"{seconds} s"
    return printable(
        f"{session.command or 'a transaction'}, running for {age} (process {session.pid}, "
        f'user "{session.user}", database "{session.database}")'
    )
