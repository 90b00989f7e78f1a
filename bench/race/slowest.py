"""Keeps the logs of the round after which a cluster took longest to be redundant again."""

import json
import shutil
from dataclasses import asdict
from pathlib import Path

from bench.race.rounds import Round

_LOGS = ("*/*.log", "*/log/*", "*/data/log/*", "*/data.pgregent/events.jsonl")


class SlowestRounds:
    """Has a directory in `folder` for each competitor and mode. The logs there end with the round
    that round.json describes."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._seconds: dict[str, float] = {}

    def offer(self, name: str, found: Round, base: Path) -> None:
        """Copy the logs below `base`, unless an earlier round of this name was slower."""
        if found.whole_s < self._seconds.get(name, 0.0):
            return
        self._seconds[name] = found.whole_s
        to = self.folder / name
        shutil.rmtree(to, ignore_errors=True)
        to.mkdir(parents=True)
        for log in (log for pattern in _LOGS for log in base.glob(pattern) if log.is_file()):
            shutil.copyfile(log, to / "-".join(log.relative_to(base).parts))
        (to / "round.json").write_text(json.dumps(asdict(found), indent=2) + "\n")
