"""The tally of all rounds: docs/proof/chaos.json, and its table in docs/benchmarks.md."""

import json
from dataclasses import asdict
from pathlib import Path
from statistics import median
from typing import Any

from tests.cluster.chaos.rounds import Round
from tests.page import PAGE, fill
from tests.sim.tally import core_hash

TALLY = PAGE.parent / "proof" / "chaos.json"


def read(core: str, path: Path = TALLY) -> dict[str, Any]:
    """Return the rounds that were played on this core; an empty tally for a new one."""
    if path.exists():
        found: dict[str, Any] = json.loads(path.read_text())
        if found["core"] == core:
            return found
    return {"core": core, "rounds": []}


def add(played: Round, core: str, path: Path = TALLY) -> bool:
    """Append a round that was begun on `core`; False, and nothing, if that has changed since."""
    if core_hash() != core:
        return False
    line = asdict(played)
    line["violations"] = len(played.violations)
    line["outages"] = {entry: round(gap, 3) for entry, gap in played.outages.items()}
    line["resumed_s"] = round(played.resumed_s, 3)
    line["redundant_s"] = round(played.redundant_s, 3)
    del line["told"], line["lost"]
    rounds = [*read(core, path)["rounds"], line]
    path.parent.mkdir(exist_ok=True)
    lines = ",\n".join(json.dumps(line) for line in rounds)
    new = path.with_suffix(".new")
    new.write_text(f'{{"core": "{core}", "rounds": [\n{lines}\n]}}\n')
    new.rename(path)
    return True


_HEADER = (
    *("fault", "rounds", "writes out, median s", "worst s", "whole again, worst s"),
    *("commits acknowledged", "violations"),
)


def _row(title: str, rounds: list[dict[str, Any]]) -> list[str]:
    outages = [max(r["outages"].values(), default=0.0) for r in rounds]
    seconds = (median(outages), max(outages), max(r["redundant_s"] for r in rounds))
    sums = (sum(r[key] for r in rounds) for key in ("acknowledged", "violations"))
    return [title, str(len(rounds)), *(f"{s:.2f}" for s in seconds), *(f"{n:,}" for n in sums)]


def table(tally: dict[str, Any]) -> str:
    """Return the tally as Markdown."""
    rounds: list[dict[str, Any]] = tally["rounds"]
    if not rounds:
        return "No round has been played on this core yet.\n"
    names = sorted({name for r in rounds for name in r["nemeses"]})
    rows = [_row(name, [r for r in rounds if name in r["nemeses"]]) for name in names]
    lines = [_HEADER, ["---"] + ["--:"] * (len(_HEADER) - 1), *rows, _row("**all**", rounds)]
    pairs = sum(len(r["nemeses"]) > 1 for r in rounds)
    # Rounds without it are older than the choice.
    etcd = sum(r.get("dcs") == "etcd" for r in rounds)
    return (
        f"{len(rounds)} rounds on core `{tally['core']}`, {pairs} of them with two faults at once; "
        f"{len(rounds) - etcd} on ZooKeeper, {etcd} on etcd:\n\n"
        + "".join(f"| {' | '.join(line)} |\n" for line in lines)
    )


def report(page: Path = PAGE, path: Path = TALLY) -> None:
    """Put the table into the page."""
    fill(page, "chaos", table(read(core_hash(), path)))
