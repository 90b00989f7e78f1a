"""The job that checks an upgrade on one member."""

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from pgregent.core.state import State
from pgregent.core.types.problem_kinds import ARCHIVE_FAILING
from pgregent.core.upgrade.primary import upgrade_refusal
from pgregent.member.health.findings import Finding
from pgregent.member.health.obstacles import note
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.upgrade.check.member import check
from pgregent.operations.upgrade.check.report import Report
from pgregent.operations.upgrade.policy import blocker
from pgregent.postgres.system.own_thread import in_own_loop


async def run_check(
    state: State, config: ServerConfig, bin_dir: Path, on_step: Callable[[str], None]
) -> Report:
    """Check the member's server. The leader adds the obstacles in the cluster's state."""
    members = sorted({state.me.name, *state.peers})
    work = partial(check, config, bin_dir, members, on_step)
    report = await in_own_loop(config.data_dir, work)
    report.add(leader_remarks(state, report))
    return report


def leader_remarks(state: State, report: Report) -> Iterator[Finding]:
    if not (report.is_major and (state.is_primary or state.is_standby_leader)):
        return
    if refusal := upgrade_refusal(state):
        yield blocker(refusal)
    yield from (blocker(p.text) for p in state.postgres.problems if p.kind == ARCHIVE_FAILING)
    if report.uses_tls and not state.settings.api_url.startswith("https:"):
        yield note(
            "the standbys fetch the catalogs, with the passwords in them, without TLS: "
            "set restapi.certfile first if others can read that network"
        )
