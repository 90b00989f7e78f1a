"""Collects what exporters read from the REST API, and what tools such as confd read from the
DCS."""

import asyncio
import json
import urllib.request
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from prometheus_client.parser import text_string_to_metric_families

from pgregent.member.agent.open_dcs import open_dcs
from pgregent.member.config.load import load
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.waiting import LIMIT_S, until

View = dict[str, object]
MOVING = ("lsn", "lag", "location", "time", "timestamp", "last_seen", "version")
"""Values whose names have these endings keep changing, so only their presence is compared."""


def settled(cluster: ConfiguredCluster) -> View:
    """Wait until the members' keys show that all standbys stream, and return what tools see
    then."""

    def all_stream() -> bool:
        members = cluster.get(cluster.names[0], "/cluster")[1].get("members", [])
        return sum(m["state"] == "streaming" for m in members) == len(cluster.names) - 1

    until("all standbys stream", all_stream)
    return _view(cluster)


def wait_for_the_same(cluster: ConfiguredCluster, expected: View) -> None:
    """Wait until tools see every value in `expected`. Further values are allowed."""
    differences: View = {}

    def same() -> bool:
        found = _view(cluster)
        differences.clear()
        pairs = {path: (value, found.get(path)) for path, value in expected.items()}
        differences.update({path: pair for path, pair in pairs.items() if pair[0] != pair[1]})
        return not differences

    with suppress(AssertionError):
        until("the same view", same, every=0.5)
    assert not differences, differences


def _view(cluster: ConfiguredCluster) -> View:
    documents = {"cluster": cluster.get(cluster.names[0], "/cluster")[1], "dcs": _keys(cluster)}
    for name in cluster.names:
        documents[name] = {
            "patroni": cluster.get(name, "/patroni")[1],
            "metrics": _metrics(cluster, name),
        }
    return dict(_leaves("", documents))


def _metrics(cluster: ConfiguredCluster, name: str) -> dict[str, float]:
    with urllib.request.urlopen(
        f"http://{HOST}:{cluster.rest[name]}/metrics", timeout=LIMIT_S
    ) as answer:
        families = text_string_to_metric_families(answer.read().decode())
    return {
        f"{sorted(sample.labels.items())} {family.name}": sample.value
        for family in families
        for sample in family.samples
        # Where Patroni has 0 for a time that it does not know, an agent has no sample.
        if sample.value or not family.name.endswith("timestamp")
    }


def _keys(cluster: ConfiguredCluster) -> dict[str, Any]:
    async def read() -> dict[str, bytes]:
        dcs = await open_dcs(load(cluster.file(cluster.names[0]), {}).config, "reader")
        try:
            return {
                key: entry.value
                for key, entry in (await dcs.read(f"/service/{cluster.scope}")).items()
            }
        finally:
            await dcs.close()

    return {
        key: json.loads(value) if value.startswith(b"{") else value
        for key, value in asyncio.run(read()).items()
        if "/pgregent/" not in key
    }


def _leaves(path: str, value: Any) -> Iterator[tuple[str, object]]:
    if isinstance(value, list):
        value = {
            (i.get("name") or i["application_name"]) if isinstance(i, dict) else i: i for i in value
        }
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _leaves(f"{path}/{key}", item)
    elif value is not None:
        yield path, "present" if path.endswith(MOVING) or "/slots/" in path else value
