"""Compare pgregent with other tools on one machine, with the same servers, clients and faults.

make race ROUNDS=6
"""

import argparse
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from bench.orphans import continue_under_reaper
from bench.race import results
from bench.race.competitor import Competitor
from bench.race.picture import draw
from bench.race.plan import COMPETITORS, Plan
from bench.race.rounds import FAULTS, PRODUCTION, WORKLOADS
from bench.race.run import run
from bench.race.table import headline, mode_name, text
from bench.signals import exit_on_sigterm
from bench.workloads import DELAYS, EMPTY, SCALE, Workload
from tests.rigs.page import PAGE, fill

PICTURE = PAGE.parent / "race.svg"
README = PAGE.parents[1] / "README.md"
_COMPETITORS = {kind.name: kind for kind in COMPETITORS}
_MODES = {mode_name(synchronous): synchronous for synchronous in (True, False)}
_FAULTS = {fault.option: fault for fault in FAULTS}
_PRODUCTION_DEFAULTS = {
    "competitors": "floor,pgregent,patroni-fastest,patroni",
    "rounds": "3",
    "faults": "postgres,frozen,switchover",
    "workloads": PRODUCTION,
    "scale": "64",
    "json": results.PRODUCTION_FILE,
}


def parse(arguments: Sequence[str]) -> tuple[argparse.Namespace, Plan]:
    """Return the options and the plan that they select. Exits if they are invalid."""
    parser = argparse.ArgumentParser(prog="python -m bench.race", description=__doc__)
    add = parser.add_argument
    add("--rounds", default="6", help="rounds per fault")
    add("--competitors", default=",".join(_COMPETITORS), help="%(default)s; NAME=ROUNDS also works")
    add("--modes", default=",".join(_MODES), help="%(default)s")
    add("--faults", default=",".join(_FAULTS), help="%(default)s")
    add(
        "--workloads",
        default=",".join([EMPTY, *DELAYS]),
        help=f"{','.join(WORKLOADS)}; by default %(default)s",
    )
    add("--scale", default=str(SCALE), help="pgbench's scale of a database with data: %(default)s")
    add("--slices", default="3", help="comparisons of the commit rate per round: %(default)s")
    add("--json", type=Path, default=Path("race.json"), help="the results; default: %(default)s")
    add("--report", action="store_true", help="only print the stored results")
    add("--production", action="store_true", help="change the defaults to those of README's table")
    if parser.parse_args(arguments).production:
        parser.set_defaults(**_PRODUCTION_DEFAULTS)
    options = parser.parse_args(arguments)
    if options.report and not options.json.exists():
        parser.exit(2, f"{options.json} does not exist: `make race` writes it\n")
    if not options.json.parent.is_dir():
        parser.exit(2, f"directory {options.json.parent} does not exist\n")
    try:
        rounds: dict[type[Competitor], int] = {}
        for each in options.competitors.split(","):
            name, _, count = each.partition("=")
            (kind,) = _select("competitor", name, _COMPETITORS)
            rounds[kind] = _positive(f"the number of rounds of {name}", count or options.rounds)
        workloads = {
            name: Workload(name, _positive("--scale", options.scale)) for name in WORKLOADS
        }
        return options, Plan(
            rounds,
            _select("mode", options.modes, _MODES),
            _select("workload", options.workloads, workloads),
            _select("fault", options.faults, _FAULTS),
            _positive("--slices", options.slices),
        )
    except ValueError as error:
        parser.error(str(error))


def _select[T](what: str, names: str, known: Mapping[str, T]) -> list[T]:
    wanted = dict.fromkeys(names.split(","))
    if unknown := [name for name in wanted if name not in known]:
        raise ValueError(f'unknown {what} "{unknown[0]}": choose from {", ".join(known)}')
    return [known[name] for name in wanted]


def _positive(what: str, number: str) -> int:
    if not number.isdecimal() or int(number) < 1:
        raise ValueError(f'{what} is "{number}": it must be at least 1')
    return int(number)


def main() -> None:
    options, plan = parse(sys.argv[1:])
    if not options.report:
        try:
            run(plan, options.json)
        except RuntimeError as error:
            sys.exit(str(error))
    found = results.read(options.json)
    if options.json == results.PRODUCTION_FILE:
        update_manual(found, PAGE, README, PICTURE)
    print(text(found), end="")


def update_manual(found: results.Results, page: Path, readme: Path, picture: Path) -> None:
    """Write the production setting's table into the page and into README, and draw its chart."""
    picture.write_text(draw(found))
    for file in (page, readme):
        fill(file, "race", headline(found))


if __name__ == "__main__":
    continue_under_reaper()
    exit_on_sigterm()
    main()
