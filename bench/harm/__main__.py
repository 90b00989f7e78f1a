"""Measure the harm that network faults do to the clients of pgregent and of Patroni."""

import argparse
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from bench.harm import results, table
from bench.harm.faults import BY_NAME, faults_of
from bench.harm.results import COMPETITORS, LAYOUTS, MEMBERS, MODES, SITES, Results
from bench.harm.run import Run
from bench.orphans import continue_under_reaper
from bench.signals import exit_on_sigterm
from bench.tables import describe_machine, version_of
from tests.rigs.cluster import servers
from tests.rigs.page import PAGE, fill

_PROGRAMS = ("etcd", "ip", "mount", "nsenter", "setpriv", "unshare")


def _any_of(known: Sequence[str]) -> Callable[[str], list[str]]:
    """A name also selects those that continue it after a hyphen: "primary" has "primary-5"."""

    def selected_by(word: str) -> list[str]:
        if found := [name for name in known if word in (name, name.partition("-")[0])]:
            return found
        raise argparse.ArgumentTypeError(f'unknown "{word}": choose from {", ".join(known)}')

    return lambda given: list(dict.fromkeys(n for w in given.split(",") for n in selected_by(w)))


def layouts(options: argparse.Namespace) -> list[tuple[str, int]]:
    """Return the selected modes and sizes to which a selected fault applies."""
    faults = [BY_NAME[name] for name in options.faults]
    return [
        (mode, members)
        for mode, members in LAYOUTS
        if mode in options.modes and str(members) in options.members and faults_of(mode, faults)
    ]


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    """Return the options. Exits if they are invalid."""
    parser = argparse.ArgumentParser(prog="python -m bench.harm", description=__doc__)
    add = parser.add_argument
    for option, known in (
        ("--modes", (*MODES, SITES)),
        ("--members", [str(count) for count in MEMBERS]),
        ("--faults", list(BY_NAME)),
    ):
        add(option, type=_any_of(known), default=list(known), help=f"any of {', '.join(known)}")
    add("--jobs", type=int, default=2, help="pairs of clusters at a time: %(default)s")
    add("--json", type=Path, default=results.FILE, help="another file for the results")
    add("--logs", type=Path, help="keep all logs in this directory, not only those of failures")
    add("--bin-dir", type=Path, help="PostgreSQL's programs")
    add("--report", action="store_true", help="only print the results, and update the manual")
    options = parser.parse_args(arguments)
    if options.jobs < 1:
        parser.error(f"--jobs is {options.jobs}: it must be at least 1")
    if not layouts(options):
        parser.error(f"no cell is selected: the faults site-* need mode {SITES} and 3 members, and "
                     "that mode has no others")  # fmt: skip
    if options.report and not options.json.exists():
        parser.exit(2, f"{options.json} does not exist: `make race` writes it\n")
    if not options.json.parent.is_dir():
        parser.exit(2, f"directory {options.json.parent} does not exist\n")
    return options


def _measure(options: argparse.Namespace) -> None:
    if os.geteuid() != 0:
        sys.exit("the harm table needs root, for its namespaces")
    if missing := [program for program in _PROGRAMS if not shutil.which(program)]:
        sys.exit(f"the harm table needs these programs in PATH: {', '.join(missing)}")
    bin_dir = (options.bin_dir or servers.preferred()).resolve()
    tools = " and ".join(f"{table.TITLES[name]} {version_of(name)}" for name in COMPETITORS)
    found = Results(f"{tools}; {describe_machine(bin_dir)}")
    logs = (options.logs or Path(tempfile.mkdtemp(prefix="pgregent-harm-"))).resolve()
    logs.mkdir(parents=True, exist_ok=True)
    try:
        Run(bin_dir, found, options.json, logs, keep_logs=bool(options.logs)).play(
            layouts(options), [BY_NAME[n] for n in options.faults], options.jobs
        )
    finally:
        with suppress(OSError):
            logs.rmdir()


def main() -> None:
    options = parse(sys.argv[1:])
    if not options.report:
        _measure(options)
    found = results.read(options.json)
    if options.report or options.json == results.FILE:
        fill(PAGE, "harm", table.excerpt(found))
    print(table.text(found), end="")


if __name__ == "__main__":
    continue_under_reaper()
    exit_on_sigterm()
    main()
