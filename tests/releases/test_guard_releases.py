"""Tests the agent with guards of earlier releases. A guard outlives every upgrade of its agent."""

import pytest

from pgregent.common.utilities.asyncio_tasks import now
from pgregent.core.events import SuspensionChanged
from pgregent.core.types.problem_kinds import OLD_RELEASE
from pgregent.member.server.process import guard_client
from pgregent.postgres.programs import liveness
from tests.member.server.storage.clone_helpers import member
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.trio import RealTrio
from tests.rigs.releases import RELEASES, source_of

pytestmark = pytest.mark.needs("git")


@pytest.fixture(autouse=True)
def use_guard(release: str, monkeypatch: pytest.MonkeyPatch) -> None:
    if release != "current":
        script = next(source_of(RELEASES[release]).rglob("postgres/**/guard.py"))
        monkeypatch.setattr(guard_client, "GUARD_SCRIPT", script)


@pytest.mark.parametrize("release", ["current", "0.4"])
async def test_a_suspension_ends_with_a_renewal_or_with_its_server(trio: RealTrio) -> None:
    n1, reports = member(trio, "n1"), list[SuspensionChanged]()
    await n1.open(lambda why, **_: None, reports.append)
    await trio.make_primary("n1")
    postmaster = n1.processes()[1]
    assert postmaster is not None

    async def suspend() -> None:
        reports.clear()
        assert await n1.suspend_at(now() + 0.1)
        await pg.eventually("the report", lambda: bool(reports) and liveness.is_stopped(postmaster))
        await n1.set_deadline(now() + 3600.0, 0.0)
        assert reports == [SuspensionChanged(True)]

    await suspend()
    await n1.suspend_at(None)
    assert [(r.is_suspended, r.resumed_after > 0) for r in reports[1:]] == [(False, True)]
    await suspend()
    await n1.stop(True)
    assert reports[1:] == [SuspensionChanged(False)]
    assert OLD_RELEASE not in {problem.kind for problem in (await n1.observe()).problems}


@pytest.mark.parametrize("release", ["0.1", "0.3"])
async def test_an_unsupported_guard_is_reported_and_only_enforces_the_lease(trio: RealTrio) -> None:
    n1, exits = member(trio, "n1"), list[str]()
    await n1.open(lambda why, **_: exits.append(why))
    await trio.make_primary("n1")
    postmaster = n1.processes()[1]
    assert postmaster is not None
    assert OLD_RELEASE in {problem.kind for problem in (await n1.observe()).problems}

    assert not await n1.suspend_at(now()), "no standby may get the promise of a short lease"
    assert await n1.suspend_at(None)
    assert not liveness.is_stopped(postmaster)
    await n1.set_deadline(now(), 0.0)
    await pg.eventually("the guard has killed the server", lambda: bool(exits))
