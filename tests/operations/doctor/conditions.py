"""These helpers cause faults in a real cluster, and wait until `pgregent doctor` finds them."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import psycopg
import yaml
from psycopg import sql as compose

from pgregent.common.messages.configuration import (
    ReloadFile,
)
from pgregent.member.health.findings import Finding
from pgregent.operations.client.target import Target, find_target
from pgregent.operations.doctor.examine import examine
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.nodes import Nodes
from tests.rigs.waiting import LIMIT_S, until


def expect(
    cluster: Cluster,
    *wanted: tuple[str, str | None, str],
    probe: bool = False,
    target: Target | None = None,
) -> list[Finding]:
    """Wait for findings with these kinds, members and parts of their texts, and return them."""
    target, seen = target or find_target(str(cluster.dir), None), list[Finding]()

    def matches() -> list[Finding] | None:
        seen[:], _ = asyncio.run(examine(target.agents, target.key(), None, probe=probe))
        found = [
            next((f for f in seen if (f.kind, f.member) == (kind, name) and text in f.text), None)
            for kind, name, text in wanted
        ]
        return None if None in found else [f for f in found if f]

    try:
        return until(f"the findings {wanted}", matches)
    except AssertionError as error:
        raise AssertionError(f"{error}; found {seen}") from None


def run(cluster: Nodes, name: str, *statements: Any) -> None:
    with psycopg.connect(cluster.superuser(name), autocommit=True) as conn:
        for statement in statements:
            conn.execute(statement)


@contextmanager
def altered(cluster: Cluster, name: str, **settings: str) -> Iterator[None]:
    alter = compose.SQL("ALTER SYSTEM SET {} = {}")
    changes = (alter.format(compose.Identifier(key), value) for key, value in settings.items())
    run(cluster, name, *changes, "SELECT pg_reload_conf()")
    yield
    run(
        cluster, name, *(f"ALTER SYSTEM RESET {key}" for key in settings), "SELECT pg_reload_conf()"
    )


@contextmanager
def edited(cluster: Cluster, name: str, change: Callable[[Any], object]) -> Iterator[None]:
    """Change the member's file, and reload it."""
    file, target = cluster.dir / "nodes" / name / "agent.yml", find_target(str(cluster.dir), None)
    before = file.read_text()
    change(document := yaml.safe_load(before))
    file.write_text(yaml.safe_dump(document))
    target.ask(name, ReloadFile(), LIMIT_S)
    yield
    file.write_text(before)
    target.ask(name, ReloadFile(), LIMIT_S)


def configure(cluster: Cluster, *changes: str) -> None:
    done = cluster.cli("edit-config", "--force", *changes)
    assert done.code == 0, done.message
