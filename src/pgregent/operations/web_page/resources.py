"""Describes the disks, connections, slots, versions and DCS servers for the web page.

Anyone may read the result, so it has none of the facts about access, certificates or commands.
"""

from collections.abc import Iterator
from typing import Any, NamedTuple

from pgregent.common.ports.health import DcsFacts, DcsServer, Disk
from pgregent.common.utilities.sizes import format_size
from pgregent.operations.doctor.checks.storage import CRITICAL_FREE, MIN_FREE, check_slots
from pgregent.operations.doctor.facts import Cluster, Facts, ServerFacts

MAX_SLOTS = 3
MIN_RETAINED = 1 << 20
"""How many slots of a member the page names, and the bytes of WAL that such a slot must hold."""


class Line(NamedTuple):
    """`level` is "warn", "bad" or empty. `used` is the share of a capacity, drawn as a bar."""

    text: str
    detail: str = ""
    level: str = ""
    used: float | None = None


def resources(cluster: Cluster) -> dict[str, Any]:
    """Return the lines about each member and about the DCS. An empty list means "unknown"."""
    return {
        "term": cluster.status.term,
        "members": [_member(cluster, name) for name in cluster.statuses],
        "dcs": list(_dcs({name: one.dcs for name, one in cluster.facts.items() if one.dcs})),
    }


def _member(cluster: Cluster, name: str) -> dict[str, Any]:
    facts = cluster.facts.get(name, Facts())
    status = cluster.statuses[name]
    server = facts.server
    # An agent remembers the version of a server that no longer answers.
    version = status.server_version if status and server else None
    return {
        "name": name,
        "version": [Line(text=f"{version // 10000}.{version % 10000}")] if version else [],
        "disks": [_disk(disk) for disk in facts.disks if disk.size],
        "connections": _connections(server) if server else [],
        "slots": list(_slots(cluster, name, server)) if server else [],
    }


def _capacity(text: str, detail: str, used: float) -> Line:
    level = "bad" if 1 - used < CRITICAL_FREE else "warn" if 1 - used < MIN_FREE else ""
    return Line(text=text, detail=detail, level=level, used=round(min(used, 1), 3))


def _disk(disk: Disk) -> Line:
    text = f"{format_size(disk.free)} free of {format_size(disk.size)}"
    return _capacity(text, disk.directory, 1 - disk.free / disk.size)


def _connections(server: ServerFacts) -> list[Line]:
    count = server.connections
    limit = server.connection_limit
    return [_capacity(f"{count} of {limit}", "", count / limit)] if limit else []


def _slots(cluster: Cluster, member: str, server: ServerFacts) -> Iterator[Line]:
    """Yield the slots that hold the most WAL, and mark those that `doctor` warns about."""
    warnings = " ".join(one.text for one in check_slots(cluster) if one.member == member)
    slots = [slot for slot in server.slots if slot.retained >= MIN_RETAINED]
    slots.sort(key=lambda slot: -slot.retained)
    for slot in slots[:MAX_SLOTS]:
        kind = "logical" if slot.logical else "physical"
        use = "for the archive" if slot.of_archive else "active" if slot.active else "inactive"
        level = "warn" if f'"{slot.name}"' in warnings else ""
        yield Line(
            text=f"{slot.name}: {format_size(slot.retained)}", detail=f"{kind}, {use}", level=level
        )
    if not slots:
        yield Line(text=f"none over {format_size(MIN_RETAINED)}")
    elif len(slots) > MAX_SLOTS:
        yield Line(text=f"and {len(slots) - MAX_SLOTS} more")


def _dcs(views: dict[str, DcsFacts]) -> Iterator[Line]:
    """Yield one line for each server of the DCS. `views` has what each member found out."""
    if any(view.product == "local" for view in views.values()):
        yield Line(text="a file on this machine")
    for alarm in sorted({alarm for view in views.values() for alarm in view.alarms}):
        yield Line(text=f"alarm {alarm}", detail="etcd rejects writes", level="bad")
    unchecked = {gap.what for view in views.values() for gap in view.unchecked}
    servers: dict[str, dict[str, DcsServer]] = {}
    for member, view in views.items():
        for server in view.servers:
            servers.setdefault(server.name, {})[member] = server
    for name, seen in sorted(servers.items()):
        fullest = max(seen.values(), key=lambda server: server.size)
        if failed := [member for member, server in seen.items() if server.error]:
            level = "bad" if len(failed) == len(seen) else "warn"
            yield Line(text=name, detail=f"does not serve {', '.join(failed)}", level=level)
        elif name in unchecked:
            yield Line(text=name, detail="state unknown", level="warn")
        elif fullest.quota:
            size = f"{format_size(fullest.size)} of {format_size(fullest.quota)} used"
            yield _capacity(name, f"serves {', '.join(seen)}; {size}", fullest.size / fullest.quota)
        else:
            yield Line(text=name, detail=f"serves {', '.join(seen)}")
