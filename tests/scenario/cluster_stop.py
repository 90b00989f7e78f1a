"""Stops the whole cluster cleanly, and checks that the archive alone then has every commit."""

import random
import time

from pgregent.operations.drill.writers import Writers
from tests.rigs.cluster.checkers.rows import acknowledged
from tests.scenario.contents import INTACT_KEYS, stored_keys
from tests.scenario.system import System, say


def stop_and_restore(system: System, writers: Writers, chance: random.Random) -> None:
    """Stop the active cluster under its writers, restore the oldest backup, and start it again."""
    cluster, primary = system.active, system.primary()
    standbys = [name for name in system.running(cluster) if name != primary]
    orders = {
        "all at once": [[primary, *standbys]],
        "the primary first": [[primary], standbys],
        "the primary last": [standbys, [primary]],
    }
    how = chance.choice(list(orders))
    say(f"    {how}")
    began = time.monotonic()
    rows = stored_keys(system, primary)
    for names in orders[how]:
        cluster.stop(*names)
    rows |= {attempt.key for attempt in acknowledged(writers.since(began))}
    missing = rows - system.backups.restored(INTACT_KEYS)
    if missing and system.has_warned_of("archive_gap"):
        say(f"    the restore lacks {len(missing)} rows, excused by archive_gap")
    else:
        assert not missing, f"the archive of the stopped cluster lacks {len(missing)} rows"
        say(f"    the archive has all {len(rows)} rows")
    cluster.start(primary, *standbys)
    system.wait_replayed(primary, *standbys)
