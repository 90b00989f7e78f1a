"""Compare the write downtime of `switch-cluster` with that of a script of bare commands.

python -m bench.site_switch --rounds 10
"""

import argparse
import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path

from bench.signals import exit_on_sigterm
from bench.tables import markdown, print_progress
from pgregent.drill.downtime import measure_downtime
from pgregent.drill.writers import ENTRY, Pace
from tests.rigs.cluster import servers
from tests.rigs.cluster.two_sites import SLOT, TwoSites, address_of, through, two_sites
from tests.rigs.cluster.writers import Writers
from tests.rigs.waiting import until

TARGET_S = 2.0
_PACE = Pace(rate=100.0, connect_timeout=60.0, query_timeout=30.0)
_COMMITS = 100
_SLOTS = {"slots": {SLOT: {"type": "physical"}}}


def run_script(sites: TwoSites) -> None:
    """Demote, wait for the shutdown checkpoint, and promote, without any check."""
    old, new = sites.old, sites.new
    where = [f"--{key}={value}" for key, value in address_of(new).items()]
    demoted = old.cli("demote-cluster", "--force", *where, f"--primary-slot-name={SLOT}")
    assert demoted.code == 0, demoted.message
    ((end,),) = old.sql(old.wait_passing("/standby-leader"), "SELECT pg_last_wal_replay_lsn()")
    arrived = f"SELECT pg_last_wal_replay_lsn() >= '{end}'"
    new.wait_sql(new.wait_passing("/standby-leader"), arrived, [(True,)])
    promoted = new.cli("promote-cluster", "--force")
    assert promoted.code == 0, promoted.message


def run_command(sites: TwoSites) -> None:
    done = sites.switch()
    assert done.code == 0, done.message
    print_progress(done.out)


def measure(sites: TwoSites, writers: Writers, switch: Callable[[TwoSites], None]) -> float:
    """Return the longest time without a commit around one switch."""
    sites.wait_ready()
    _wait_for_commits(writers)
    began = time.monotonic()
    switch(sites)
    sites.exchange()
    _wait_for_commits(writers)
    return measure_downtime(writers.history, ENTRY, began, time.monotonic()).gap


def _wait_for_commits(writers: Writers) -> None:
    since = time.monotonic()
    until("the clients commit", lambda: writers.acknowledged_since(since, ENTRY) >= _COMMITS)


def report(rounds: list[tuple[float, float]]) -> str:
    """Return the Markdown table."""
    script, command = (statistics.median(seconds) for seconds in zip(*rounds, strict=True))
    verdict = "met" if command - script <= TARGET_S else "missed"
    heads = ["rounds", "script s", "`switch-cluster` s", f"at most {TARGET_S:g} s more"]
    return markdown(heads, [[str(len(rounds)), f"{script:.2f}", f"{command:.2f}", verdict]])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    options = parser.parse_args()
    rounds: list[tuple[float, float]] = []
    with (
        two_sites(options.bin_dir, _SLOTS) as sites,
        sites.gate(sites.old.base) as gate,
        Writers(through(gate), through_entry=2, pace=_PACE) as writers,
    ):
        for number in range(1, options.rounds + 1):
            script = measure(sites, writers, run_script)
            rounds.append((script, measure(sites, writers, run_command)))
            print_progress(f"{number}: script and command: {rounds[-1]}")
    sys.stdout.write(report(rounds) + "\n")


if __name__ == "__main__":
    exit_on_sigterm()
    main()
