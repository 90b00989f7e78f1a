"""Provides what the agent's modules are given: a clock, ports that record their calls, and a
member's configuration."""

import asyncio
import inspect
import json
from collections.abc import Callable
from typing import Any

import yaml

from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.load import check_config, parse_stored
from pgregent.member.config.schema import AgentConfig
from tests.rigs.api.members import NOW


class Clock:
    """Stands still unless it is moved."""

    at = NOW

    def now(self) -> float:
        return self.at

    def epoch(self) -> float:
        return self.at


class Port:
    """Implements a protocol. A method returns its entry in `answers`, or raises it if that is an
    exception. It first awaits an entry that is a future."""

    def __init__(self, protocol: type, **answers: object) -> None:
        self._protocol = protocol
        self.answers = answers
        self.calls: list[tuple[str, dict[str, Any]]] = []
        """Each method's name, with the arguments that differ from their defaults."""

    def __getattr__(self, name: str) -> Callable[..., Any]:
        method = getattr(self._protocol, name)
        signature = inspect.signature(method)

        def call(*arguments: object, **options: object) -> object:
            bound = signature.bind(None, *arguments, **options).arguments
            given = {k: v for k, v in bound.items() if v != signature.parameters[k].default}
            del given["self"]
            self.calls.append((name, given))
            if isinstance(answer := self.answers.get(name), Exception):
                raise answer
            return answer

        async def call_and_wait(*arguments: object, **options: object) -> object:
            answer = call(*arguments, **options)
            return await answer if isinstance(answer, asyncio.Future) else answer

        return call_and_wait if inspect.iscoroutinefunction(method) else call

    @property
    def called(self) -> list[str]:
        return [name for name, _ in self.calls]


async def settle() -> None:
    """Give all tasks that need neither time nor a thread their turns."""
    for _ in range(30):
        await asyncio.sleep(0)


def file(*, postgresql: dict[str, Any] | None = None, **sections: Any) -> AgentConfig:
    """Return the configuration of n1, with these sections. None removes a section."""
    content = {
        "scope": "demo",
        "name": "n1",
        "restapi": {"listen": "127.0.0.1:8008"},
        "postgresql": {
            "listen": "127.0.0.1:5432",
            "data_dir": "/nowhere/data",
            "authentication": {
                "superuser": {"username": "postgres", "password": "one"},
                "replication": {"username": "replicator", "password": "two"},
            },
            **(postgresql or {}),
        },
        "local": {"path": "/nowhere/dcs.sqlite"},
        **sections,
    }
    text = yaml.safe_dump({key: value for key, value in content.items() if value is not None})
    config, found = check_config(text, {})
    assert config is not None, found
    return config


def dynamic(**keys: Any) -> Dcs:
    return parse_stored(json.dumps(keys), "the test").dcs
