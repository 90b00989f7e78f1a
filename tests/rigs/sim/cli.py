"""Implements `pgregent-sim`, which runs, replays and shrinks schedules of the real core."""

import re
import sys
from pathlib import Path

import click

from pgregent.core.errors import Refused
from tests.rigs import checkout
from tests.rigs.sim.pool import cores, play_on_all_cores
from tests.rigs.sim.recording import digests, effects_of
from tests.rigs.sim.schedule import ALL_THEMES, Outcome, play, replay
from tests.rigs.sim.shrink import shrink as shrunk
from tests.rigs.sim.tally import COVERAGE_MIN_SCHEDULES, Tally
from tests.rigs.sim.tape import Tape
from tests.rigs.sim.tapefile import REGRESSIONS, load, save
from tests.rigs.sim.world import transcript

SHRINK_SECONDS = 60.0
"""The command `run` spends at most this many seconds on shrinking each failure."""
SHRUNK_AT_MOST = 5
"""The command `run` keeps at most this many tapes, since many failures mostly share one cause."""
PROGRESS_EVERY = 250
"""Schedules between two lines of progress. This is a multiple of the pool's chunk."""
INTERRUPTED = 130

theme_option = click.option(
    "--theme",
    default="",
    type=click.Choice(["", *ALL_THEMES]),
    show_choices=False,
    metavar="THEME",
    help=f"Only this kind of trouble: {', '.join(ALL_THEMES)}.",
)
jobs_option = click.option(
    "--jobs", type=click.IntRange(1, 1024), default=None, help="Processes. [default: all cores]"
)
keep_option = click.option(
    "--keep",
    type=click.Path(file_okay=False, path_type=Path),
    default=REGRESSIONS,
    help="Where tapes are kept. [default: tests/rigs/sim/regressions, whose tapes the tests play]",
)


class Seeds(click.ParamType[range]):
    """Parses an option that names one seed, or a range of seeds as A-B."""

    name = "A-B"

    def convert(
        self, value: str | range, param: click.Parameter | None, ctx: click.Context | None
    ) -> range:
        if isinstance(value, range):
            return value
        found = re.fullmatch(r"(\d+)(?:-(\d+))?", value)
        seeds = range(int(found[1]), int(found[2] or found[1]) + 1) if found else range(0)
        if not seeds:
            self.fail(f"{value!r} is neither a seed nor a range A-B of seeds", param, ctx)
        return seeds


@click.group(
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
)
def main() -> None:
    """Play schedules of the real core in a simulated cluster.

    A seed determines the cluster, its settings, the faults and their times, and every delay. The
    same seed gives the same run on any machine.
    """


@main.command()
@click.option("--seeds", type=Seeds(), default="1-200", show_default=True, help="Which to play.")
@theme_option
@jobs_option
@click.option("--limit", type=click.FloatRange(min=0), help="Seconds after which none is begun.")
@keep_option
@click.option("--shrink/--no-shrink", "cut", default=True, help="Keep short tapes of failures.")
def run(
    *, seeds: range, theme: str, jobs: int | None, limit: float | None, keep: Path, cut: bool
) -> None:
    """Play many schedules, and end with a line that names the seeds, the commit and the totals.

    Exit 1 if a schedule fails, or if a large batch leaves out a fault. After Ctrl-C, the last line
    covers the seeds that were played.
    """
    tally, code, is_interrupted = Tally(), checkout.describe(), False
    try:
        for part in play_on_all_cores(seeds, jobs=jobs or cores(), seconds=limit, theme=theme):
            tally.add(part)
            for seed, problem in part.failures.items():
                click.echo(f"seed {seed}: {problem}")
            if tally.schedules % PROGRESS_EVERY == 0:
                click.echo(f"{tally.schedules:,} of {len(seeds):,} schedules played", err=True)
    except KeyboardInterrupt:
        is_interrupted = True
    _table("struck", tally.fault_counts)
    _table("while there was", tally.phase_counts)
    missing = tally.missing() if tally.schedules >= COVERAGE_MIN_SCHEDULES and not theme else []
    for name in missing:
        click.echo(f"never struck in {tally.schedules} schedules: {name}")
    try:
        if cut and not is_interrupted:
            for seed in sorted(tally.failures)[:SHRUNK_AT_MOST]:
                _shrink(play(seed, theme), keep / f"seed-{seed}.json", SHRINK_SECONDS)
    finally:
        click.echo(_result(seeds[: tally.schedules], theme, code, tally))
    sys.exit(1 if tally.failures or missing else INTERRUPTED if is_interrupted else 0)


def _result(played: range, theme: str, code: str, tally: Tally) -> str:
    if not played:
        return "no seed was played"
    of_theme = f' of the theme "{theme}"' if theme else ""
    failed = f" (seeds {', '.join(map(str, sorted(tally.failures)))})" if tally.failures else ""
    return (
        f"seeds {played[0]}-{played[-1]}{of_theme} on {code}: {tally.schedules:,} schedules, "
        f"{tally.fault_counts.total():,} faults, {tally.terms:,} terms, {tally.acked:,} "
        f"acknowledged commits, {tally.cpu_s:,.0f} s of CPU; {len(tally.failures)} failed{failed}"
    )


def _table(title: str, counts: dict[str, int]) -> None:
    click.echo(f"{title}:")
    for name, number in sorted(counts.items(), key=lambda item: -item[1]):
        click.echo(f"  {number:9} {name}")


@main.command("replay")
@click.argument("what", metavar="SEED|FILE")
@theme_option
@click.option("--who", default="", metavar="n1,n2,…", help="Only these: n1, …, dcs, *, !, CHECK.")
def replay_command(what: str, theme: str, who: str) -> None:
    """Print the events of a run with their times. Exit 1 if the run fails.

    The second column shows who acts. It has a node's name, "dcs" for a change of the register, "*"
    for the simulator, "!" for an injected fault, or "CHECK" for a violated invariant.
    """
    outcome = _played(what, theme)
    names = [name for name in who.split(",") if name]
    click.echo(transcript(outcome.story, *names))
    _summary(outcome)
    sys.exit(bool(outcome.problem))


def _played(what: str, theme: str) -> Outcome:
    if what.isdecimal():
        return play(int(what), theme)
    if theme:
        raise click.UsageError("--theme is for seeds; a tape has its own")
    try:
        tape, _ = load(Path(what))
    except Refused as refused:
        raise click.UsageError(str(refused)) from refused
    return replay(tape)


def _summary(outcome: Outcome) -> None:
    tape = outcome.tape
    click.echo(f"\nsettings that are not the calmest: {_choices(tape)}")
    click.echo("what struck: " + ", ".join(f"{s.at:.3f} {s.fault}" for s in tape.strikes or ()))
    click.echo("counted: " + ", ".join(f"{n} x{c}" for n, c in outcome.struck.most_common()))
    click.echo(
        f"{outcome.events} events, {outcome.terms} terms, {outcome.acked} acknowledged writes: "
        f"{outcome.problem or 'all is well'}"
    )


def _choices(tape: Tape) -> str:
    return ", ".join(f"{name} {value}" for name, value in tape.choices.items())


@main.command("effects")
@click.option("--seeds", type=Seeds(), default="1-1000", show_default=True, help="Which to play.")
@jobs_option
def effects_command(seeds: range, jobs: int | None) -> None:
    """Print a hash of the core's effects for each seed; for a single seed, the effects themselves.

    Compare the output before and after a change that is meant to leave the behaviour as it is.
    """
    if len(seeds) == 1:
        click.echo("\n".join(effects_of(seeds.start)))
        return
    for seed, digest in digests(seeds, jobs or cores()):
        click.echo(f"{seed} {digest}")


@main.command("shrink")
@click.argument("what", metavar="SEED|FILE")
@theme_option
@click.option("--name", default="", help="Of the tape. [default: seed-SEED, or FILE's own]")
@click.option("--seconds", type=click.FloatRange(min=1), default=120.0, show_default=True)
@keep_option
def shrink_command(what: str, theme: str, name: str, seconds: float, keep: Path) -> None:
    """Reduce a failing run to a short tape that fails in the same way, and save that tape."""
    outcome = _played(what, theme)
    if not outcome.problem:
        raise click.UsageError(f"{what} ends well: there is nothing to shrink")
    if not re.fullmatch(r"[\w.-]*", name):
        raise click.UsageError(f"--name {name!r}: expected letters, digits, -, _ and .")
    own = f"seed-{what}" if what.isdecimal() else Path(what).stem
    _shrink(outcome, keep / f"{name or own}.json", seconds)


def _shrink(outcome: Outcome, path: Path, seconds: float) -> None:
    tape, problem = shrunk(outcome.tape, seconds)
    save(tape, path, problem)
    before, after = len(outcome.tape.strikes or ()), len(tape.strikes or ())
    click.echo(f"{path}: {after} strikes of {before}, settings: {_choices(tape)}: {problem}")


if __name__ == "__main__":
    main(prog_name="pgregent-sim")
