"""Measure how long real applications cannot write after a fault, on pgregent and on Patroni.

The three members are synchronous, with their data in memory. Patroni has its default timers, and
pgregent a failover timeout of 1 s and no delay for repeated failovers. The hosts are network
namespaces, with a round trip of 2 ms. A host that is off drops all packets until the case ends;
etcd's leader survives. Patroni's HAProxy has the usual
`inter 3s fall 3 rise 2 on-marked-down shutdown-sessions`. Logins need no password.
"""

import argparse
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path

from bench.drivers import table
from bench.drivers.results import FAULTS, FILE, Results
from bench.drivers.run import measure
from bench.harm.results import COMPETITORS
from bench.orphans import continue_under_reaper
from bench.signals import exit_on_sigterm
from bench.tables import describe_machine, print_progress, version_of
from tests.rigs.applications.drivers import install
from tests.rigs.cluster import servers
from tests.rigs.page import PAGE, fill
from tests.rigs.suites.needs import why_unmet

_NEEDS = ("namespaces", "drivers", "etcd", "haproxy", "openssl")
_WAIT_S = 60


def _rounds(given: str) -> dict[str, int]:
    rounds: dict[str, int] = {}
    for word in given.split(","):
        tool, _, count = word.rpartition("=")
        if tool not in ("", *COMPETITORS) or not count.isdecimal():
            raise argparse.ArgumentTypeError(
                f'found "{word}", expected a number, pgregent=NUMBER or patroni=NUMBER'
            )
        rounds |= dict.fromkeys([tool] if tool else COMPETITORS, int(count))
    if not any(rounds.values()):
        raise argparse.ArgumentTypeError("at least one tool needs a round")
    return rounds


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.drivers", description=__doc__)
    add = parser.add_argument
    rounds = "1 by default, or as in pgregent=3,patroni=1; a tool without rounds keeps its results"
    add("--rounds", type=_rounds, default="1", help=rounds)
    add("--faults", nargs="+", choices=list(FAULTS), default=list(FAULTS), help="all by default")
    add("--json", type=Path, default=FILE, help="another file for the results")
    add("--bin-dir", type=Path, help="PostgreSQL's programs, which must support TLS")
    add("--report", action="store_true", help="only print the results, and update the manual")
    options = parser.parse_args()
    if not options.json.parent.is_dir():
        parser.exit(2, f"directory {options.json.parent} does not exist\n")
    if options.report and not options.json.exists():
        parser.exit(2, f"{options.json} does not exist: a run without --report writes it\n")
    needs = _NEEDS if options.bin_dir else (*_NEEDS, "postgresql-15")
    if not options.report and (unmet := [why for why in map(why_unmet, needs) if why]):
        parser.exit(2, f"the benchmark cannot run: {'; '.join(unmet)}\n")
    return options


def _measure(options: argparse.Namespace, results: Results) -> None:
    install()
    bin_dir = (options.bin_dir or servers.bin_dir_of(servers.DEBIAN)).resolve()
    logs, began = Path(tempfile.mkdtemp(prefix="pgregent-drivers-")), time.monotonic()
    for tool in (tool for tool in options.rounds if options.rounds[tool]):
        results.cases = [case for case in results.cases if case.tool != tool]
        date = datetime.now(UTC).date()
        results.setups[tool] = f"{version_of(tool)} on {date}: {describe_machine(bin_dir)}"
        for case in measure(tool, options.faults * options.rounds[tool], bin_dir, logs, _WAIT_S):
            results.cases.append(case)
            results.save(options.json)
            seen = ", ".join(f"{e.client} by {e.way} {table.cell([e])}" for e in case.effects)
            when = f"{time.monotonic() - began:4.0f} s, load {case.load}"
            print_progress(f"{when}: {tool}, {case.fault}: {seen or 'failed'}")


def main() -> None:
    options = _parse()
    results = Results.read(options.json) if options.json.exists() else Results()
    if not options.report:
        _measure(options, results)
    if options.report or options.json == FILE:
        fill(PAGE, "drivers", table.excerpt(results))
    print(table.text(results), end="")
    if not all(case.effects for case in results.cases):
        raise SystemExit("some cases could not be measured")


if __name__ == "__main__":
    continue_under_reaper()
    exit_on_sigterm()
    main()
