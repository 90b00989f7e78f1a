"""What exporters read from the members' REST ports, and templates such as confd's from the DCS."""

import asyncio
import json
import urllib.request
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from prometheus_client.parser import text_string_to_metric_families

from pgregent.agent.open_dcs import open_dcs
from pgregent.config.load import load
from tests.cluster.processes import wait_for
from tests.cluster.site import HOST, WITHIN_S, Site

View = dict[str, object]
MOVING = ("lsn", "lag", "location", "time", "timestamp", "last_seen", "version")
"""Of values whose names end like this, only the presence is compared."""


def settled(site: Site) -> View:
    """The view, once the members' keys show that all standbys stream."""

    def all_stream() -> bool:
        members = site.get(site.names[0], "/cluster")[1].get("members", [])
        return sum(m["state"] == "streaming" for m in members) == len(site.names) - 1

    wait_for("all standbys stream", all_stream, timeout=WITHIN_S)
    return _view(site)


def wait_for_the_same(site: Site, expected: View) -> None:
    """Wait until the view has all that `expected` has."""
    differences: View = {}

    def same() -> bool:
        found = _view(site)
        differences.clear()
        pairs = {path: (value, found.get(path)) for path, value in expected.items()}
        differences.update({path: pair for path, pair in pairs.items() if pair[0] != pair[1]})
        return not differences

    with suppress(AssertionError):
        wait_for("the same view", same, timeout=WITHIN_S, every=0.5)
    assert not differences, differences


def _view(site: Site) -> View:
    documents = {"cluster": site.get(site.names[0], "/cluster")[1], "dcs": _keys(site)}
    for name in site.names:
        documents[name] = {
            "patroni": site.get(name, "/patroni")[1],
            "metrics": _metrics(site, name),
        }
    return dict(_leaves("", documents))


def _metrics(site: Site, name: str) -> dict[str, float]:
    with urllib.request.urlopen(f"http://{HOST}:{site.rest[name]}/metrics", timeout=5) as answer:
        families = text_string_to_metric_families(answer.read().decode())
    return {
        f"{sorted(sample.labels.items())} {family.name}": sample.value
        for family in families
        for sample in family.samples
        # Where Patroni has 0 for a time that it does not know, an agent has no sample.
        if sample.value or not family.name.endswith("timestamp")
    }


def _keys(site: Site) -> dict[str, Any]:
    async def read() -> dict[str, bytes]:
        dcs = await open_dcs(load(site.file(site.names[0]), {}).config, "reader")
        try:
            return {key: entry.value for key, entry in (await dcs.read("/service/site")).items()}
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
