"""Tests that a signed request to schedule an operation cannot be replayed to the REST API."""

import json
from typing import Any

import aiohttp

from pgregent.common.messages.signing import HEADER, SCHEDULE, sign
from pgregent.common.messages.status import ProcessIds
from pgregent.member.api.schedule import ScheduledSwitchover, parse_time
from pgregent.member.api.status import status
from tests.member.api.switchover_helpers import LATER, PAST, FakeSchedule, operations
from tests.rigs.api.members import LOOPBACK, node, primary, served

KEY = b"the cluster's key"


async def test_each_request_counts_once() -> None:
    subject, later = node(primary()), FakeSchedule()
    endpoint = operations(subject, lambda _: None, later)
    async with served(subject, endpoint.routes()) as port, aiohttp.ClientSession() as session:

        async def ask(body: bytes, key: bytes = KEY) -> tuple[int, str]:
            url, mac = f"http://{LOOPBACK}:{port}{SCHEDULE}", sign(key, SCHEDULE, body)
            async with session.post(url, data=body, headers={HEADER: mac}) as answer:
                return answer.status, (await answer.json()).get("code", "")

        def body(action: str, **asked: Any) -> bytes:
            reported = status(subject, ProcessIds)
            seen = {"started_at": reported.started_at, "schedules": reported.schedules}
            return json.dumps({"action": action, "asked": asked, **seen}).encode()

        restart = body("restart", schedule=LATER)
        assert (await ask(restart, b"another key"))[0] == 401
        assert await ask(restart) == (202, "")
        assert status(subject, ProcessIds).scheduled_restart == {"schedule": LATER}
        subject.scheduled_restart = None
        assert await ask(restart) == (409, "state_changed")
        assert subject.scheduled_restart is None, "it was withdrawn, and stays so"

        assert await ask(body("switchover", leader="n1", scheduled_at=LATER)) == (202, "")
        at = parse_time(LATER)
        assert at is not None
        assert later.switchover == ScheduledSwitchover(at=at, leader="n1", candidate="")
        past = await ask(body("switchover", leader="n1", scheduled_at=PAST))
        assert past == (409, "time_in_past")
        assert await ask(body("restart")) == (409, "invalid_time")
        assert (await ask(body("restart", schedule=LATER, role="x")))[0] == 400
        assert (await ask(body("reinitialize", schedule=LATER)))[0] == 400
