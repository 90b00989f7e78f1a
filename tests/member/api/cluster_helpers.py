"""Helpers that test_cluster.py shares with other tests."""

from dataclasses import replace

from aiohttp import web

from pgregent.core.state import State
from tests.rigs.api.members import LOOPBACK


def set_api_url(made: State, name: str, port: int, scheme: str = "http") -> None:
    """Set the address of that member's agent."""
    peer = made.peers[name]
    assert peer.record is not None
    peer.record = replace(peer.record, api_url=f"{scheme}://{LOOPBACK}:{port}/patroni")


def reports(version: object) -> list[web.RouteDef]:
    """Return GET /patroni of an agent with another version."""

    async def get(request: web.Request) -> web.Response:
        return web.json_response({"pgregent": {"version": version}})

    return [web.get("/patroni", get)]
