"""Writes the first file of a report: what the report is of, what it has, and what it lacks."""

import socket
from collections.abc import Callable, Iterator, Sequence

from pgregent.operations.client.members import verdict_lines
from pgregent.operations.report.collect import Collected
from pgregent.operations.report.logs import format_time
from pgregent.operations.report.member import host_versions

_FILES = {
    "timeline.log": "all members' events, and their agents' and guards' logs, in order of time",
    "why.txt": "the output of `pgregent why`",
    "doctor.txt": "the output of `pgregent doctor --work`",
    "history.txt": "the output of `pgregent history`",
    "register.json": "the register, which names the primary and the synchronous standbys",
    "dynamic.yml": "the dynamic configuration",
}
_MEMBERS_FILES = {
    "agent.yml": "the keys that the member's file and environment set",
    "dynamic.yml": "its copy of the dynamic configuration, which differs",
    "status.json": "the cluster as its agent sees it",
    "state.json": "what it has saved for its next start",
    "stalls.json": "the silences that it has seen",
    "incidents.json": "the damage that it has recorded",
}
_SERVER_LOG = "PostgreSQL's log, which can contain users' data"
_NOTES = (
    "All times are UTC, unless they name a zone. Each entry has the time of its member's clock.",
    "A guard's entries have whole seconds, and are written only while its PostgreSQL is stopped.",
    "(hidden) stands for a password, a key, or a text that could contain one.",
)


def summary(
    found: Collected, files: Sequence[str], missing: Sequence[str], mask: Callable[[str], str]
) -> str:
    """Return the text. `files` are the names of the other files, and `mask` removes secrets."""
    sections = {
        f"Report on the cluster {found.scope}": [
            f"taken at {format_time(found.taken_at)} UTC on {socket.gethostname()}",
            "by " + ", ".join(f"{name} {version}" for name, version in host_versions().items()),
            f"with the entries since {format_time(found.asked.since)} UTC",
        ],
        "State": verdict_lines(found.statuses) or ["unknown: no agent has told it"],
        "Members": [line for name in found.names for line in _member(found, name)] or ["unknown"],
        "Clocks": list(_clocks(found)),
        "DCS": list(_dcs(found)),
        "Missing": list(missing) or ["nothing"],
        "Files": list(_files(files, has_server_logs=found.asked.postgresql_log)),
        "Notes": _NOTES,
    }
    blocks = (
        "\n  ".join(map(mask, (title, *(line for text in texts for line in text.splitlines()))))
        for title, texts in sections.items()
    )
    return "\n\n".join(blocks) + "\n"


def _member(found: Collected, name: str) -> Iterator[str]:
    status = found.statuses.by_node.get(name)
    part = found.parts.get(name)
    versions = dict(part.versions) if part else {}
    state = "its agent does not answer"
    if status:
        state = f"{status.own.role}, {status.own.state}"
        versions["pgregent"] = status.version
        if number := status.server_version:
            versions["PostgreSQL"] = f"{number // 10000}.{number % 10000}"
    yield f"{name}{f' on {part.host}' if part and part.host else ''}: {state}"
    shown = dict.fromkeys(("pgregent", "PostgreSQL", "Python", "OpenSSL"), "unknown") | versions
    yield "  " + ", ".join(f"{program} {version}" for program, version in shown.items())
    if times := [entry.at for entry in (part.entries if part else ())]:
        yield f"  entries from {format_time(min(times))} to {format_time(max(times))}"


def _clocks(found: Collected) -> Iterator[str]:
    offsets = [clock.ahead for clock in found.clocks.values()]
    if len(offsets) > 1:
        yield f"the measured clocks differ by {max(offsets) - min(offsets):.3f} s now"
    for name in found.names:
        if clock := found.clocks.get(name):
            yield f"{name}: {clock.ahead:+.3f} s (± {clock.error:.3f} s) against this host's clock"
        else:
            yield f"{name}: not measured"


def _dcs(found: Collected) -> Iterator[str]:
    """Describe the DCS's servers, also those that only an agent reaches."""
    cluster = found.doctor[1] if found.doctor else None
    views = [found.dcs, *(facts.dcs for facts in (cluster.facts.values() if cluster else ()))]
    servers = [server for view in views if view for server in view.servers]
    if not servers:
        yield "unknown"
    for name in sorted({server.name for server in servers}):
        same = [server for server in servers if server.name == name]
        version = next((server.version for server in same if server.version), "unknown")
        error = next((f"; {server.error}" for server in same if server.error), "")
        yield f"{name}: version {version}{error}"


def _files(files: Sequence[str], *, has_server_logs: bool) -> Iterator[str]:
    yield from (f"{name}: {text}" for name, text in _FILES.items() if name in files)
    of_members = {name.rpartition("/")[2] for name in files if "/" in name}
    for name, text in _MEMBERS_FILES.items():
        if name in of_members:
            yield f"members/*/{name}: {text}"
    for name in sorted(of_members - _MEMBERS_FILES.keys()):
        yield f"members/*/{name}: {_SERVER_LOG}"
    if not has_server_logs:
        yield "PostgreSQL's log is left out; --postgresql-log adds it"
