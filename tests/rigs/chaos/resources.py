"""Measures the resources that a cluster's processes, logs and DCS use, and detects their growth."""

import base64
import json
import math
import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import Any

from bench.tables import markdown
from tests.rigs.chaos.cluster import GATE, ChaosCluster
from tests.rigs.chaos.dcs import ETCD_PORT

Sample = Mapping[str, float]


@dataclass(frozen=True, slots=True)
class Measure:
    """A quantity that is watched for leaks.

    `growth` is the factor by which the last third of a run may exceed the second. The first third
    is the warm-up. A counter is judged by its increase from one sample to the next.
    """

    name: str
    growth: float
    is_counter: bool = False


MEASURES = (
    Measure("memory of the agents, MB", 1.03),
    Measure("memory of the guards, MB", 1.03),
    Measure("memory of the gate and the watcher, MB", 1.03),
    Measure("file descriptors of these", 1.05),
    Measure("their threads", 1.2),
    Measure("their logs and events, kB a round", 1.5, is_counter=True),
    Measure("PostgreSQL's logs, kB a round", 1.5, is_counter=True),
    Measure("keys and values in etcd, kB", 1.1),
    # The history holds 10 to 20 minutes of writes, whose rate depends on the faults. Without
    # compaction, the last third would have about 1.67 times the second's.
    Measure("in use in etcd's database, kB", 1.5),
    # Not judged: the file never shrinks, so it keeps the size of the busiest 20 minutes.
    Measure("etcd's file, kB", math.inf),
)


def sample(cluster: ChaosCluster) -> Sample:
    """Measure a healthy cluster. Raises OSError if a process or etcd has just gone away."""
    nodes = [cluster.node(name) for name in cluster.names]
    groups = (
        [node.agent for node in nodes],
        [node.guard for node in nodes],
        [cluster.services.by_name[name].pid for name in (GATE, "watch")],
    )
    pids = [pid for group in groups for pid in group]
    ours = [cluster.base / f"{name}.log" for name in (*cluster.names, GATE, "watch")]
    for pattern in ("guard.log*", "events.jsonl*"):
        ours += cluster.base.glob(f"nodes/*/data.pgregent/{pattern}")
    etcd = cluster.net.hosts[cluster.dcs_servers[0]].address
    status = _ask(etcd, "maintenance/status")
    values = (
        *(sum(_status(pid, "VmRSS") for pid in group) / 1000 for group in groups),
        sum(len(os.listdir(f"/proc/{pid}/fd")) for pid in pids),
        sum(_status(pid, "Threads") for pid in pids),
        _kilobytes(ours),
        _kilobytes(cluster.base.glob("nodes/*/log/postgresql.log")),
        _stored_bytes(etcd) / 1000,
        int(status["dbSizeInUse"]) / 1000,
        int(status["dbSize"]) / 1000,
    )
    return {measure.name: value for measure, value in zip(MEASURES, values, strict=True)}


def _status(pid: int | None, key: str) -> int:
    text = Path(f"/proc/{pid}/status").read_text()
    return int(text.partition(f"\n{key}:")[2].split()[0])


def _kilobytes(files: Iterable[Path]) -> float:
    return sum(file.stat().st_size for file in files) / 1000


def _stored_bytes(address: str) -> int:
    everything = base64.b64encode(b"\0").decode()
    entries = _ask(address, "kv/range", key=everything, range_end=everything)["kvs"]
    return sum(len(base64.b64decode(e.get(part, ""))) for e in entries for part in ("key", "value"))


def _ask(address: str, path: str, **body: str) -> Any:
    with closing(HTTPConnection(address, ETCD_PORT, timeout=10)) as connection:
        connection.request("POST", f"/v3/{path}", json.dumps(body))
        answer = connection.getresponse()
        if answer.status != 200:
            raise OSError(f"etcd answers {path} with {answer.status}")
        return json.loads(answer.read())


def thirds(samples: Sequence[Sample], measure: Measure) -> list[float]:
    """Return the median of each third of the samples, or for a counter its mean increase. There
    must be at least four samples."""
    values = [one[measure.name] for one in samples]
    ends = [round((len(values) - 1) * part / 3) for part in range(4)]
    spans = list(pairwise(ends))
    if measure.is_counter:
        return [(values[last] - values[first]) / (last - first) for first, last in spans]
    return [median(values[first + 1 : last + 1]) for first, last in spans]


def growing(samples: Sequence[Sample]) -> list[str]:
    """Return the names of the measures that have grown more than they may."""
    found = {measure: thirds(samples, measure) for measure in MEASURES}
    return [m.name for m, (_, second, last) in found.items() if last > second * m.growth]


def table(samples: Sequence[Sample]) -> str:
    rows = [[m.name, *(f"{value:,.1f}" for value in thirds(samples, m))] for m in MEASURES]
    return markdown(("", "first third", "second", "last"), rows)
