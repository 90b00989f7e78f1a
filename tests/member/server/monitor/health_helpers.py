"""Helpers that test_health.py shares with other tests."""

from pgregent.member.server.local_server import LocalServer
from tests.rigs.postgresql import pg


async def reports(server: LocalServer, kind: str, text: str) -> None:
    """Wait until its problems of this kind have the text; for "", until there are none."""

    async def is_so() -> bool:
        found = [p.text for p in (await server.observe()).problems if p.kind == kind]
        return any(text in one for one in found) if text else not found

    await pg.eventually(f"{kind}: {text!r}", is_so)


async def has_fault(server: LocalServer, text: str) -> None:
    async def is_so() -> bool:
        fault = (await server.observe()).fault
        return fault is not None and text in fault.text and fault.seconds > 0.5

    await pg.eventually(f"a fault: {text}", is_so)
