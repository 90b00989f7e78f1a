"""Runs a drill: clients write while faults are injected, and every row is verified at the end."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.members import require_register
from pgregent.operations.client.target import Target, poll_agents_or_fail
from pgregent.operations.drill.history import Attempt
from pgregent.operations.drill.rounds import Round, RoundRunner
from pgregent.operations.drill.table import SCHEMA, TABLE, Table
from pgregent.operations.drill.verdict import Violation, lost_or_repeated
from pgregent.operations.drill.writers import Client, Writers

CLIENTS = 4
INTERRUPTED = "interrupted"
_INITIAL_TIMEOUT_S = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Drill:
    """The record of a drill. `trouble` says why it ended early; it is empty if all rounds ran."""

    began: float
    """In seconds since the epoch."""
    moment: float
    """The same instant as time.monotonic(), the clock of `history`."""
    seconds: float
    """How long it took."""
    rounds: Sequence[Round]
    trouble: str
    history: Sequence[Attempt]
    keys: Sequence[int]
    violations: Sequence[Violation]
    synchronous: bool
    """Whether commits waited for a standby when the drill began."""


def run(
    target: Target,
    conninfo: str,
    faults: Sequence[str],
    progress: Callable[[str], None],
    on_round: Callable[[Round], None],
) -> Drill:
    """Inject the faults one after the other. Ctrl-C ends the current fault and the drill.

    Clients connect with `conninfo`. `progress` receives status lines, `on_round` each finished
    round. Raises Refused or Unavailable before the first fault, and Unavailable if the rows cannot
    be read at the end.
    """
    writers = Writers(
        TABLE, [Client(number=number, conninfo=conninfo) for number in range(CLIENTS)]
    )
    runner = RoundRunner(target, writers, progress)
    runner.wait_until_redundant(_INITIAL_TIMEOUT_S)
    table = Table(conninfo)
    register = require_register(poll_agents_or_fail(target).judged)
    table.check(register.system_id)
    table.create()
    began = time.time()
    moment = time.monotonic()
    rounds = list[Round]()
    trouble = ""
    with writers:
        try:
            for fault in faults:
                trouble = fault
                rounds.append(runner.run_round(fault))
                on_round(rounds[-1])
            trouble = ""
        except (Refused, Unavailable) as error:
            trouble = f"{trouble}: {error}"
        except KeyboardInterrupt:
            trouble = INTERRUPTED
        progress("waiting for the clients' last rows")
    try:
        keys = table.keys()
        table.remove()
    except Unavailable as error:
        left = f"schema {SCHEMA} was left behind, and its rows were not checked"
        raise Unavailable("entry point", f"{error.reason}; {left}; {trouble}") from None
    history = writers.history
    return Drill(
        began=began,
        moment=moment,
        seconds=time.monotonic() - moment,
        rounds=rounds,
        trouble=trouble,
        history=history,
        keys=keys,
        violations=lost_or_repeated(history, keys),
        synchronous=register.sync_sets[0].k > 0,
    )
