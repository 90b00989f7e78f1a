"""Decides from `doctor`'s probes whether a member that works would come back after its turn."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from pgregent.doctor.checks.readiness import login_finding, start_findings
from pgregent.doctor.probe_results import CROWDED, FailedLogin, Probes
from pgregent.health.findings import Finding


def find_obstacles(
    probes: Mapping[str, Probes],
    upstreams: Mapping[str, str],
    stopping: Collection[str],
    *,
    has_new_programs: bool,
    switches_over: bool,
) -> Iterator[Finding]:
    """Yield the findings that would keep a member from working after its restart. `upstreams` has
    the members that work, each with the one that it streams from, if any. The other members have
    nothing to lose. With new programs, a trial start of the old ones says nothing. After a
    switchover, any member may have to stream from any other."""

    def breaks_stream(name: str, login: FailedLogin) -> bool:
        if login.role != "replication" or not login.member:
            return False
        is_upstream = login.member == upstreams[name]
        return switches_over or (is_upstream and (name in stopping or login.member in stopping))

    for name in sorted(upstreams.keys() & probes.keys()):
        found = replace(probes[name], start_error="") if has_new_programs else probes[name]
        if name in stopping:
            yield from start_findings(name, found)
        for login in found.failed_logins:
            # A restart frees the member's own connection, and does not read the agent's file.
            if CROWDED.search(login.error) or login.from_file:
                continue
            if breaks_stream(name, login) or (login.member == name and name in stopping):
                yield login_finding(name, login)
