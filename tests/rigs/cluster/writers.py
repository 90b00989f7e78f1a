"""Sets up the writers of `pgregent drill` for trials: through all entry points, and to each
member."""

from collections.abc import Mapping

from psycopg.sql import as_string

from pgregent.common.ports.time_limits import time_limit
from pgregent.operations.drill import writers
from pgregent.operations.drill.writers import ENTRY, Client, Pace, create_table

TABLE = "written"
CREATE = as_string(create_table(TABLE))
# A standby refuses each insert: ask it seldom, so that the machine stays free.
_DIRECT_PACE = Pace(rate=10.0, connect_timeout=1.0, query_timeout=2.0, pause_when_refused=0.1)


def patient_pace(rate: float = 20.0) -> Pace:
    """Return a pace whose timeouts are multiplied by the test's timeout factor."""
    usual = Pace()
    return Pace(
        rate=rate,
        connect_timeout=time_limit(usual.connect_timeout),
        query_timeout=time_limit(usual.query_timeout),
    )


class Writers(writers.Writers):
    """Runs `through_entry` clients through `entry`, as many through each further entry point in
    `others`, and one client directly against each of `nodes`."""

    def __init__(
        self,
        entry: str,
        nodes: Mapping[str, str] | None = None,
        *,
        others: Mapping[str, str] | None = None,
        first_number: int = 0,
        through_entry: int = 4,
        pace: Pace | None = None,
    ) -> None:
        pace = pace or patient_pace()
        paths = [(ENTRY, entry, pace)] * through_entry
        for name, dsn in (others or {}).items():
            paths += [(name, dsn, pace)] * through_entry
        paths += [(name, dsn, _DIRECT_PACE) for name, dsn in (nodes or {}).items()]
        clients = [
            Client(number=number, conninfo=dsn, path=path, pace=pace)
            for number, (path, dsn, pace) in enumerate(paths, first_number)
        ]
        super().__init__(TABLE, clients)
        self.next_number = first_number + len(clients)
