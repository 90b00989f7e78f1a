"""Time `backup list` and `backup run` beside the bare commands of pgBackRest, in one repository
with many full backups."""

import argparse
import compileall
import re
import shutil
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pgregent
from bench.large.steps import run_program
from bench.signals import exit_on_sigterm
from bench.sizes import routes
from bench.sizes.cluster import LIMIT_S, SizedCluster
from bench.sizes.meter import Cost, Meter
from bench.sizes.size import FACTOR, USUAL
from bench.tables import markdown, print_progress
from tests.rigs import places
from tests.rigs.cluster.command import COMMAND, run_command
from tests.rigs.cluster.servers import bin_dir_of
from tests.rigs.waiting import until

_PAIRS = (
    ("backup list", "info"),
    ("backup run", "backup --type=diff"),
    ("backup run --type=full", "backup --type=full"),
)
"""Each command, and that of pgBackRest. All full backups but the first make the oldest expire."""
_LAST_BACKUP = re.compile(r"^pgregent_last_backup_timestamp_seconds.* (\S+)$", re.MULTILINE)
_HEADER = ("milliseconds", "wall time", "bare", "target", "CPU time", "bare")


def main() -> None:
    parser = argparse.ArgumentParser(prog=f"python -m {__spec__.name}", description=__doc__)
    add = parser.add_argument
    add("--backups", type=int, default=USUAL.backups * FACTOR, help="default: %(default)s")
    add("--rounds", type=int, default=5, help="default: %(default)s")
    add("--bin-dir", type=Path, default=bin_dir_of(15), help="default: %(default)s")
    add("--pgbackrest", type=Path, default=shutil.which("pgbackrest"), help="default: %(default)s")
    given = parser.parse_args()
    if given.backups < 1 or given.rounds < 1:
        parser.error("expected --backups and --rounds of at least 1")
    if given.pgbackrest is None or not given.pgbackrest.exists():
        parser.error("pgBackRest was not found: install it, or give its path with --pgbackrest")
    compileall.compile_dir(Path(pgregent.__file__).parent, quiet=1)
    if memory := places.memory():
        tempfile.tempdir = str(memory)
    size = replace(USUAL, backups=given.backups)
    program = given.pgbackrest.absolute()
    with SizedCluster(bin_dir=given.bin_dir, pgbackrest=program, size=size) as cluster:
        cluster.add_backups()
        rows = [_row(*found) for found in costs(cluster, given.rounds)]
    print(markdown(_HEADER, rows))


def costs(cluster: SizedCluster, rounds: int) -> Iterator[tuple[str, Cost, Cost]]:
    """Yield each command with its cost, and that of the bare command."""
    primary = cluster.wait_whole()["primary"]
    _wait_for_first_survey(cluster.members[primary].api_url)
    guards = (cluster.node(name).guard for name in cluster.members)
    meter = Meter(cluster.up_pid, *filter(None, guards))
    for own, bare in _PAIRS:

        def run_bare(bare: str = bare) -> int:
            run_program(*cluster.pgbackrest(primary), *bare.split(), cwd=cluster.work_dir)
            return 0

        def run_own(own: str = own) -> int:
            words = (*own.split(), "-c", str(cluster.agent_file(primary)))
            if (done := run_command(*COMMAND, *words, timeout=LIMIT_S)).code:
                raise RuntimeError(f"`{own}` has exit code {done.code}: {done.message}")
            return 0

        print_progress(f"timing `{own}`")
        cluster.wait_archived()
        bare_cost = meter.measure(run_bare, rounds=rounds)
        yield own, meter.measure(run_own, rounds=rounds), bare_cost


def _wait_for_first_survey(api_url: str) -> None:
    """The primary's agent lists every full backup once, which is no part of any command."""

    def reports_backup() -> bool:
        return any(map(float, _LAST_BACKUP.findall(routes.get(api_url, "/metrics").decode())))

    until("the primary reports a backup", reports_backup, timeout=LIMIT_S, every=1)


def _row(command: str, own: Cost, bare: Cost) -> list[str]:
    target = 1.5 * bare.wall_ms + 300
    figures = (own.wall_ms, bare.wall_ms, target, own.cpu_ms, bare.cpu_ms)
    return [f"`{command}`", *(f"{figure:,.0f}" for figure in figures)]


if __name__ == "__main__":
    exit_on_sigterm()
    main()
