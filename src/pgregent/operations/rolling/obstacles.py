"""Decides from `doctor`'s probes whether a member that works would come back after its turn."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace

from pgregent.common.messages.status import Status
from pgregent.common.utilities.login_errors import CROWDED
from pgregent.core.errors import Refused
from pgregent.member.health.findings import Finding
from pgregent.member.health.obstacles import Policy, describe
from pgregent.operations.doctor.checks.readiness import login_finding, start_findings
from pgregent.operations.doctor.probe_results import FailedLogin, Probes
from pgregent.operations.rolling.readiness import works

_START_WOULD_FAIL = "start_would_fail"
_KINDS = (_START_WOULD_FAIL, "tablespace_missing", "login_failed")
RESTART = Policy(firm=(), acceptable=_KINDS)
UPDATE = Policy(firm=_KINDS)
_EXHAUSTED = re.compile(
    "could not fork|error response during SSL exchange|out of (shared )?memory|Too many open files"
)
"""Matches the error of a server that has run out of something that its restart releases. libpq
hides the text of an error that precedes TLS, which only a postmaster that cannot fork sends."""


def upstreams_of(statuses: Mapping[str, Status | None]) -> dict[str, str]:
    """Return the members that work, each with the one that it streams from, if any."""
    return {
        name: status.own.upstream or ""
        for name, status in statuses.items()
        if status is not None and works(status)
    }


def refuse_obstacles(
    found: Iterable[Finding], change: str, policy: Policy, accepted: Collection[str]
) -> None:
    """Raise Refused if a finding blocks the change, which is a noun such as "restart"."""
    if not (blocking := policy.blocking(found, accepted)):
        return
    lines = [describe(one) for one in blocking]
    kinds = list(dict.fromkeys(one.kind for one in blocking))
    # The web page and the REST API show this too, so the options come with their command.
    if all(map(policy.is_acceptable, kinds)):
        options = " ".join(f"--accept {kind}" for kind in kinds)
        lines.append(
            f"with the agents' key, `pgregent restart {options}` overrides this, and --no-trial "
            "skips the whole test"
        )
    text = "\n".join(lines)
    raise Refused(
        f"a member would not come back, so the {change} has not begun: {text}",
        "would_not_start" if _START_WOULD_FAIL in kinds else kinds[0],
    )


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
            if _EXHAUSTED.search(login.error) and login.member in stopping:
                continue
            if breaks_stream(name, login) or (login.member == name and name in stopping):
                yield login_finding(name, login)
