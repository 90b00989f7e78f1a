"""Runs and interrupts `switch-cluster`, and checks that no acknowledged row is lost."""

import itertools
import time
from collections.abc import Callable, Generator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from pgregent.operations.client.dynamic_config import store_config
from pgregent.operations.client.target import find_target
from pgregent.operations.standby_cluster.switch import procedure
from pgregent.operations.standby_cluster.switch.survey import Sites
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.two_sites import TwoSites, through
from tests.rigs.cluster.writers import TABLE, Writers
from tests.rigs.waiting import until

WRITES = ("begin", "prepare", "demote", "promote", "clear the old site", "clear the new site")
"""What the command stores, in this order."""


class Killed(Exception):
    """Ends a command that runs in the test's process. It cleans nothing up, as after SIGKILL."""


def run_here(
    sites: TwoSites,
    before_write: Callable[[int], None],
    cancel: bool = False,
    store: Callable[..., None] = store_config,
) -> None:
    """Run the procedure here, and call `before_write` with the number of each write."""
    numbers = itertools.count()

    def hooked(*arguments: Any) -> None:
        before_write(next(numbers))
        store(*arguments)

    files = [str(site.file(site.names[0])) for site in (sites.new, sites.old)]
    both = Sites(find_target(None, files[0]), files[1])
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(procedure, "store_config", hooked)
        patch.setattr(procedure, "_POLL_S", 0.25)  # The usual pace keeps a core busy.
        switch = procedure.Switch(both)
        _ = switch.cancel() if cancel else switch.finish(both.survey_for_switch())


def interrupt(sites: TwoSites, writes: int, cancel: bool = False) -> None:
    """Run the command until it is about to do more than this many writes."""

    def kill(number: int) -> None:
        if number == writes:
            raise Killed

    with pytest.raises(Killed):
        run_here(sites, kill, cancel)


def config_of(site: ConfiguredCluster) -> dict[str, Any]:
    answers = (site.get(name, "/config") for name in site.names)
    return next(config for code, config in answers if code == 200)


def wait_commit(writers: Writers) -> None:
    since = time.monotonic()
    until("a commit through the gate", lambda: writers.acknowledged_since(since))


@contextmanager
def checked_writes(sites: TwoSites, folder: Path) -> Generator[Writers]:
    """Write through a gate, and directly to each member. Afterwards every member must have each
    acknowledged row, which rules out that two sites have accepted writes."""
    sites.old.sql(sites.old.wait_passing("/primary"), f"TRUNCATE {TABLE}")
    direct = sites.old.direct_all() | sites.new.direct_all()
    with sites.gate(folder) as gate, Writers(through(gate), direct, through_entry=1) as writers:
        wait_commit(writers)
        sites.wait_ready()
        yield writers
        wait_commit(writers)
    keys = ",".join(str(one.key) for one in writers.history if one.outcome == "ok")
    missing = f"SELECT unnest(ARRAY[{keys}]) EXCEPT SELECT key FROM {TABLE}"
    for site in (sites.old, sites.new):
        for name in site.names:
            site.wait_sql(name, missing, [])
        until("no record is left", lambda site=site: "cluster_switch" not in config_of(site))
        assert not [*site.base.glob("*/data.lost-*"), *site.base.glob("*/data.aside-*")]
    assert sites.old.passes("/primary") and sites.new.passes("/standby-leader")


def succeed(sites: TwoSites, *options: str) -> None:
    done = sites.switch(*options)
    assert done.code == 0, done.message
    if "--cancel" not in options:
        sites.exchange()
