"""Compare the write downtime of `switch-cluster` with that of a script of bare commands.

python -m bench.site_switch --rounds 10
"""

import sys

from bench.planned_downtime import parse_options, recording_downtime, report
from bench.signals import exit_on_sigterm
from bench.tables import print_progress
from pgregent.operations.drill import writers as drill
from pgregent.operations.drill.writers import Pace
from tests.rigs.cluster.two_sites import SLOT, TwoSites, address_of, through, two_sites
from tests.rigs.cluster.writers import Writers

_PACE = Pace(rate=100.0, connect_timeout=60.0, query_timeout=30.0)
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


def measure(sites: TwoSites, writers: drill.Writers) -> list[float]:
    """Return the downtimes of a switch by the script, and then of one by the command."""
    found: list[float] = []
    for switch in (run_script, run_command):
        sites.wait_ready()
        with recording_downtime(writers, found):
            switch(sites)
            sites.exchange()
    return found


def main() -> None:
    options = parse_options(__doc__)
    rounds: list[list[float]] = []
    with (
        two_sites(options.bin_dir, _SLOTS) as sites,
        sites.gate(sites.old.base) as gate,
        Writers(through(gate), through_entry=2, pace=_PACE) as writers,
    ):
        for number in range(1, options.rounds + 1):
            rounds.append(measure(sites, writers))
            print_progress(f"{number}: script and command: {rounds[-1]}")
    sys.stdout.write(report(rounds, "script", "`switch-cluster`") + "\n")


if __name__ == "__main__":
    exit_on_sigterm()
    main()
