"""Stores all rounds in docs/proof/chaos.json, and writes their totals into docs/benchmarks.md."""

import json
from collections import Counter
from dataclasses import asdict
from pathlib import Path
from statistics import median
from typing import Any

from tests.cluster.chaos.rounds import Round
from tests.page import PAGE, fill
from tests.sim.tally import core_hash, version_note

TALLY = PAGE.parent / "proof" / "chaos.json"
_STORES = {"zookeeper": "ZooKeeper", "etcd": "etcd", "consul": "Consul", "kubernetes": "Kubernetes"}


def read(core: str, path: Path = TALLY) -> dict[str, Any]:
    """Return the stored rounds of this core; an empty tally if the core has changed."""
    if path.exists():
        found: dict[str, Any] = json.loads(path.read_text())
        if found["core"] == core:
            return found
    return {"core": core, "rounds": []}


def add(played: Round, core: str, path: Path = TALLY) -> bool:
    """Append a round that began on `core`. Return False instead if the core has changed since."""
    if core_hash() != core:
        return False
    line = asdict(played)
    line["violations"] = len(played.violations)
    line["outages"] = {entry: round(gap, 3) for entry, gap in played.outages.items()}
    line["resumed_s"] = round(played.resumed_s, 3)
    line["redundant_s"] = round(played.redundant_s, 3)
    del line["description"], line["lost"]
    rounds = [*read(core, path)["rounds"], line]
    path.parent.mkdir(exist_ok=True)
    lines = ",\n".join(json.dumps(line) for line in rounds)
    new = path.with_suffix(".new")
    new.write_text(f'{{"core": "{core}", "rounds": [\n{lines}\n]}}\n')
    new.rename(path)
    return True


def _summary(tally: dict[str, Any]) -> str:
    """Return the totals. Figures per fault would mislead: many rounds have two faults."""
    rounds: list[dict[str, Any]] = tally["rounds"]
    if not rounds:
        return "No rounds have been recorded yet.\n"
    kinds = len({name for r in rounds for name in r["nemeses"]})
    pairs = sum(len(r["nemeses"]) > 1 for r in rounds)
    # Old rounds have no "dcs": they all ran on ZooKeeper.
    counts = Counter(r.get("dcs", "zookeeper") for r in rounds)
    stores = ", ".join(f"{counts[key]} on {name}" for key, name in _STORES.items() if counts[key])
    downtimes = [max(r["outages"].values(), default=0.0) for r in rounds]
    commits, violations = (sum(r[key] for r in rounds) for key in ("acknowledged", "violations"))
    return (
        f"{len(rounds)} rounds covered {kinds} kinds of fault. {pairs} rounds had two faults at "
        f"once; {stores.replace(' on ', ' ran on ', 1)}.\n"
        f"Acknowledged commits: {commits:,}. Violations: {violations}. "
        f"Write downtime: median {median(downtimes):.2f} s, worst {max(downtimes):.2f} s.\n"
        "The cluster was fully redundant again at most "
        f"{max(r['redundant_s'] for r in rounds):.2f} s after the faults ended.\n"
        f"{version_note(tally['core'])}"
    )


def report(page: Path = PAGE, path: Path = TALLY) -> None:
    """Write the stored totals into the page, with a note if the core has changed since."""
    tally: dict[str, Any] = json.loads(path.read_text()) if path.exists() else {"rounds": []}
    fill(page, "chaos", _summary(tally))
