"""All clients of one case: each application and the test client, by each way of connecting."""

import itertools
import time
from collections import Counter
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from psycopg.conninfo import make_conninfo

from bench.drivers.cluster import USER
from bench.drivers.results import GATE, TEST_CLIENT, WORKERS
from pgregent.member.config.connection_strings import Destination
from pgregent.operations.drill.history import acknowledged
from pgregent.operations.drill.writers import Client, Pace, Writers
from tests.rigs.applications.running import DRIVERS, TABLE, Application, Commit
from tests.rigs.cluster import writers

CREATE = (
    f"{TABLE}; {writers.CREATE}; CREATE ROLE {USER} LOGIN;"
    f" GRANT ALL ON ALL TABLES IN SCHEMA public TO {USER}"
)
ROWS = f"SELECT id FROM application_rows UNION ALL SELECT key::text FROM {writers.TABLE}"
Commits = dict[tuple[str, str], list[Commit]]
"""By way of connecting, and client."""
Readers = dict[tuple[str, str], Application]
_PAUSE_S = 0.2
_STEADY_COMMITS = 10
"""One commit is not enough: a pool may hand out a dead connection after a new one."""
_RECENT_S = 2.0
_OWN_SESSION = ("setsid",)
"""Linux divides CPU time among sessions, and each of PostgreSQL's processes has its own."""
_numbers = itertools.count()


def conninfo(to: Destination) -> str:
    """Return a string for libpq that has only the last address."""
    host, port = to.addresses[-1]
    login = make_conninfo(dbname=to.dbname, user=to.user)
    return make_conninfo(
        login, host=host, port=port, sslmode=to.sslmode, sslrootcert=to.sslrootcert
    )


@contextmanager
def writing(ways: Mapping[str, Destination], logs: Path) -> Generator[Callable[[], Commits]]:
    """Run the clients on this thread's host. Yield a function that returns their commits."""
    clients: dict[tuple[str, str], Callable[[], list[Commit]]] = {}
    with ExitStack() as stack:
        for way, to in ways.items():
            clients[way, TEST_CLIENT] = stack.enter_context(_test_client(to))
            for driver in DRIVERS:
                directory = logs / f"{way}-{driver}"
                directory.mkdir(parents=True)
                application = Application(
                    driver,
                    to,
                    directory,
                    defaults=way == GATE,
                    prefix=_OWN_SESSION,
                    workers=WORKERS,
                    pause=_PAUSE_S,
                )
                clients[way, driver] = stack.enter_context(application).commits
        yield lambda: {name: commits() for name, commits in clients.items()}


@contextmanager
def reading(ways: Mapping[str, Destination], logs: Path) -> Generator[Readers]:
    """Run a reader with each driver, by each way of connecting."""
    with ExitStack() as stack:
        readers: Readers = {}
        for (way, to), driver in itertools.product(ways.items(), DRIVERS):
            directory = logs / f"{way}-{driver}-reader"
            directory.mkdir(parents=True)
            application = Application(
                driver,
                to,
                directory,
                defaults=way == GATE,
                prefix=_OWN_SESSION,
                only_reads=True,
                workers=1,
                pause=_PAUSE_S,
            )
            readers[way, driver] = stack.enter_context(application)
        yield readers


@contextmanager
def _test_client(to: Destination) -> Generator[Callable[[], list[Commit]]]:
    pace = Pace(rate=1 / _PAUSE_S)
    workers = [
        Client(number=next(_numbers), conninfo=conninfo(to), pace=pace) for _ in range(WORKERS)
    ]
    with ExitStack() as stack:
        running = [stack.enter_context(Writers(writers.TABLE, [one])) for one in workers]
        yield lambda: [
            Commit(str(attempt.key), number, attempt.start, attempt.end)
            for number, worker in enumerate(running)
            for attempt in acknowledged(worker.history)
        ]


def is_steady(commits: Sequence[Commit], since: float) -> bool:
    """Return whether each worker of a client has written for a while since then, and still does."""
    counts = Counter(commit.worker for commit in commits if commit.began > since)
    recently = time.monotonic() - _RECENT_S
    active = {commit.worker for commit in commits if commit.at > recently}
    return sum(counts[worker] >= _STEADY_COMMITS for worker in active) == WORKERS
