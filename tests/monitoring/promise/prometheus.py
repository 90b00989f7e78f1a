"""Runs a Prometheus with the shipped alerts, and tells which of them would reach an operator.

`alerts.yml` is loaded unchanged, although its alerts wait for minutes or hours. A test does not
wait that long. It relies on what happens to a pending alert. That of a finding is pending while it
has a series `pgregent:fault:since`.

- An alert fires if its condition stays. So one that has been pending for `STEADY_S` without a
  break, while its cause stays in place, counts as raised.
- An alert whose condition ends first never fires. So a cluster is silent only if nothing is even
  pending, and a false alarm is an alert that really fires, after its real wait.

Alerts of the severity `info` wake nobody, and do not count. An alert is named by its kind, if it
has one.
"""

import json
import signal
import time
import urllib.parse
import urllib.request
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml

from tests.rigs.checkout import ROOT
from tests.rigs.ports import free_port
from tests.rigs.server_process import ServerProcess
from tests.rigs.waiting import LIMIT_S, until

ALERTS = ROOT / "deploy/monitoring/alerts.yml"
STEADY_S = 6
"""Several of the agents' intervals in these tests, so that later checks have confirmed it."""
_WARNINGS = 'severity!="info"'
_FAULTS = "pgregent:fault:since"
_POLL_S = 0.5


class Prometheus(ServerProcess):
    def __init__(self, folder: Path, targets: Iterable[str]) -> None:
        folder.mkdir()
        self.port = free_port()
        self.targets = [*targets]
        self._ignored = set[str]()
        options = ["--config.file=prometheus.yml", f"--web.listen-address=127.0.0.1:{self.port}"]
        super().__init__(folder, ["prometheus", "--storage.tsdb.path=data", *options])
        self._write_config()

    def _write_config(self) -> None:
        scrape = {"job_name": "pgregent", "static_configs": [{"targets": self.targets}]}
        config = {
            "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
            "rule_files": [str(ALERTS)],
            "scrape_configs": [scrape],
        }
        (self.folder / "prometheus.yml").write_text(yaml.safe_dump(config))

    def scrape(self, targets: Iterable[str]) -> None:
        """Replace the targets."""
        self.targets = [*targets]
        self._write_config()
        self.send(signal.SIGHUP)

    def ignore(self, kinds: Collection[str]) -> None:
        """Go on as if the alerts of these kinds did not exist."""
        self._ignored = {*kinds}

    def is_ready(self) -> bool:
        with suppress(OSError):
            return len(self.ask("up == 1")) == len(self.targets)
        return False

    def ask(self, query: str) -> list[dict[str, Any]]:
        """Return the labels of each series in the query's result."""
        url = f"http://127.0.0.1:{self.port}/api/v1/query?"
        url += urllib.parse.urlencode({"query": query})
        with urllib.request.urlopen(url, timeout=LIMIT_S) as response:
            return [series["metric"] for series in json.load(response)["data"]["result"]]

    def _names(self, query: str) -> set[str]:
        names = {labels.get("kind") or labels["alertname"] for labels in self.ask(query)}
        return names - self._ignored

    def active(self, since: float) -> set[str]:
        """Return the alerts that were pending or firing at any moment since this Unix time. If
        Prometheus is late, the span has no samples, and its last evaluation counts."""
        selectors = (f"{name}{{{_WARNINGS}}}" for name in ("ALERTS", _FAULTS))
        queries = (f"last_over_time({one}{_span(since)}) or {one}" for one in selectors)
        return self._names(" or ".join(queries))

    def fired(self, since: float) -> set[str]:
        """Return the alerts that were firing at any moment since this Unix time."""
        firing = f'ALERTS{{{_WARNINGS},alertstate="firing"}}'
        return self._names(f"last_over_time({firing}{_span(since)})")

    def raised(self) -> set[str]:
        """Return the alerts that have been pending or firing for `STEADY_S`, and still are."""
        began = f"ALERTS_FOR_STATE{{{_WARNINGS}}} or {_FAULTS}{{{_WARNINGS}}}"
        return self._names(f"time() - ({began}) >= {STEADY_S}")

    def wait_silent(self, seconds: float) -> None:
        """Wait until no alert has been pending or firing for so long, counted from now on."""
        began = time.time()

        def is_silent() -> bool:
            since = time.time() - seconds
            assert not (active := self.active(since)), sorted(active)
            return since >= began

        until("no alert", is_silent, timeout=3 * LIMIT_S, every=_POLL_S, ignoring=AssertionError)


def _span(since: float) -> str:
    return f"[{max(1, round(1000 * (time.time() - since)))}ms]"
