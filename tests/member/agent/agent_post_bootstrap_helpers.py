"""Helpers that test_agent_post_bootstrap.py shares with other tests."""

from tests.rigs.postgresql.agents import Agent


async def serves(agent: Agent) -> bool:
    await agent.status()
    return (await agent.get("/primary"))[0] == 200
