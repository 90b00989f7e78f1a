"""The load on an etcd member, from its own metrics."""

import time
import urllib.request
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass

from tests.conformance.etcd_servers import EtcdServer, to_base64

_RENEWALS = "lease renewals"
_REQUESTS = "requests"


@dataclass(frozen=True, slots=True)
class Load:
    """Rates per second. `writes` go through etcd's log, also if their condition fails; `stored`
    counts those that create a revision. `growth` is in bytes, without compaction."""

    reads: float
    writes: float
    renewals: float
    stored: float
    traffic: float
    growth: float
    cpu_percent: float
    memory: float

    @property
    def requests(self) -> float:
        return self.reads + self.writes + self.renewals


class Meter:
    """Measures from its creation until `load` is called."""

    def __init__(self, etcd: EtcdServer) -> None:
        self._etcd = etcd
        self._before = _metrics(etcd)
        self._started = time.monotonic()

    def load(self) -> Load:
        now, seconds = _metrics(self._etcd), time.monotonic() - self._started

        def rate(*names: str) -> float:
            return sum(now[name] - self._before[name] for name in names) / seconds

        writes = rate("etcd_server_proposals_committed_total")
        return Load(
            reads=rate(_REQUESTS) - writes,
            writes=writes,
            renewals=rate(_RENEWALS),
            stored=rate("etcd_debugging_mvcc_current_revision"),
            traffic=rate(
                "etcd_network_client_grpc_sent_bytes_total",
                "etcd_network_client_grpc_received_bytes_total",
            ),
            growth=rate("etcd_mvcc_db_total_size_in_use_in_bytes"),
            cpu_percent=100 * rate("process_cpu_seconds_total"),
            memory=now["process_resident_memory_bytes"],
        )


def value_size(etcd: EtcdServer, key: str) -> int:
    """Return the length of the key's value in bytes."""
    (entry,) = etcd.ask("kv/range", {"key": to_base64(key)})["kvs"]
    return len(entry["value"].rstrip("=")) * 3 // 4


def _metrics(etcd: EtcdServer) -> Mapping[str, float]:
    with urllib.request.urlopen(f"{etcd.url}/metrics", timeout=10) as answer:
        lines = answer.read().decode().splitlines()
    found: dict[str, float] = defaultdict(float)
    for line in lines:
        name, _, value = line.rpartition(" ")
        if name.startswith("grpc_server_started_total"):
            name = _RENEWALS if "LeaseKeepAlive" in name else _REQUESTS
        if not line.startswith("#"):
            found[name] += float(value)
    return dict(found)
