"""Measure write downtime and idle members' resource use, and print the tables as Markdown."""

import argparse
import math
import sys
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path

from bench import idle, workloads
from bench.hosts.network import why_unavailable
from bench.orphans import continue_under_reaper
from bench.signals import exit_on_sigterm
from bench.tables import describe_machine
from bench.targets import plan, results, table
from bench.targets.cases import CASES
from bench.targets.run import Run
from bench.warmup import run as warmup
from tests.rigs.cluster import servers

PARTS = ("targets", "idle", "warmup")
_ROUNDS = 10
_SCALE = 10


def _any_of(known: Sequence[str]) -> Callable[[str], list[str]]:
    def parse(given: str) -> list[str]:
        if unknown := sorted(set(given.split(",")) - set(known)):
            why = f"unknown {', '.join(unknown)}: choose from {', '.join(known)}"
            raise argparse.ArgumentTypeError(why)
        return [name for name in known if name in given.split(",")]

    return parse


def _positive(given: str) -> int:
    if not given.isdecimal() or int(given) < 1:
        raise argparse.ArgumentTypeError(f"found {given!r}, expected a number of at least 1")
    return int(given)


def _rounds(given: str) -> dict[str, int]:
    """Parse "10,bulk-load=5". The key of the general number is ""."""
    found = {"": _ROUNDS}
    for item in given.split(","):
        name, _, count = item.rpartition("=")
        if name:
            _any_of(workloads.ALL)(name)
        found[name] = _positive(count)
    return found


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    add = parser.add_argument
    add("--parts", type=_any_of(PARTS), default=",".join(PARTS),
        help=f"any of {','.join(PARTS)} (default: %(default)s)")  # fmt: skip
    add("--rounds", type=_rounds, default=str(_ROUNDS),
        help="rounds per fault, such as 10 or 10,bulk-load=5")  # fmt: skip
    add("--bin-dir", type=Path, default=servers.preferred())
    add = parser.add_argument_group(
        "the part `targets`",
        "Without --workloads and --cases, it measures each case with a target.",
    ).add_argument
    for option, known in (("--workloads", workloads.ALL), ("--cases", [c.name for c in CASES])):
        add(option, type=_any_of(known), help=f"any of {', '.join(known)}")
    add("--minutes", type=_positive, default=math.inf, help="begin no round after this time")
    add("--scale", type=_positive, default=_SCALE, help="pgbench's scale")
    add("--json", type=Path, default=Path("bench.json"), help="the results; default: %(default)s")
    add("--logs", type=Path, help="keep the logs of agents and servers in this directory")
    add("--resume", action="store_true", help="add only the rounds that the stored results lack")
    add("--report", action="store_true", help="only print the stored results")
    return parser


def main() -> None:
    parser = _parser()
    options = parser.parse_args()
    if (options.report or options.resume) and not options.json.exists():
        parser.exit(2, f"{options.json} does not exist: `make bench` writes it\n")
    if not options.json.parent.is_dir():
        parser.exit(2, f"directory {options.json.parent} does not exist\n")
    if options.report:
        emit(table.text(results.read(options.json)))
        return
    bin_dir, wanted = options.bin_dir, options.parts
    command = " ".join(["python -m bench", *sys.argv[1:]])
    emit(f"# Benchmarks\n\nMade by `{command}` on: {describe_machine(bin_dir)}.\n")
    if "targets" in wanted:
        emit("## Write downtime\n")
        emit(table.text(_measure_targets(options)))
    if "idle" in wanted:
        emit("## Resource use\n")
        emit(idle.report(idle.run(bin_dir, 20.0)))
    if "warmup" in wanted:
        emit("## Speed after a change of primary\n")
        for text in warmup.tables(bin_dir, options.rounds[""]):
            emit(text)


def _measure_targets(options: argparse.Namespace) -> results.Results:
    if options.resume:
        found = results.read(options.json)
    else:
        date = datetime.now(UTC).strftime("%Y-%m-%d")
        found = results.Results(date, describe_machine(options.bin_dir), options.scale)
    names = options.workloads or workloads.ALL
    rounds = {name: options.rounds.get(name, options.rounds[""]) for name in names}
    delays = [name for name in rounds if name in workloads.DELAYS]
    if delays and (why := why_unavailable()):
        emit(f"**Not measured: {', '.join(delays)}**, because {why}.\n")
        rounds = {name: count for name, count in rounds.items() if name not in delays}
    cases = [case for case in CASES if not options.cases or case.name in options.cases]
    series = plan.select(names, cases) if options.workloads or options.cases else plan.DEFAULT
    if options.logs:
        options.logs.mkdir(parents=True, exist_ok=True)
    run = Run(options.bin_dir, found, options.json, options.logs, options.minutes)
    run.play(plan.schedule(found, rounds, series))
    # Replace the rounds that failed. The tables still list their failures.
    run.play(plan.schedule(found, rounds, series))
    if missing := plan.schedule(found, rounds, series):
        emit(f"**{len(missing)} measurements are missing.** Add them with `--resume`.\n")
    return found


def emit(text: str) -> None:
    """Print and flush, so that results survive the failure of a later part."""
    print(text, flush=True)


if __name__ == "__main__":
    continue_under_reaper()
    exit_on_sigterm()
    main()
