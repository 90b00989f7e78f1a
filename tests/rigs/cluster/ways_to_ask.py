"""The ways in which an operation can be asked for on a cluster of `up`, and faults to refuse.

Each way returns the code of the refusal, or "" if the request was accepted.
"""

import asyncio
import json
import re
import subprocess
from collections.abc import Callable, Generator
from contextlib import contextmanager
from dataclasses import asdict
from datetime import UTC, datetime, timedelta
from pathlib import Path

from pgregent.common.client.client import Client
from pgregent.common.client.replies import Reply
from pgregent.common.messages.situation import Situation
from pgregent.common.messages.status import read_status
from pgregent.core.errors import Refused
from pgregent.operations.client.cluster_dir import REPLICATION_USER
from pgregent.operations.client.target import Target, find_target
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import COMMAND, clean_environment, run_command
from tests.rigs.waiting import LIMIT_S


def target_of(cluster: Cluster) -> Target:
    return find_target(str(cluster.dir), None)


def situation(cluster: Cluster, member: str) -> Situation:
    return Situation.of(read_status(cluster.status(member)), member)


def soon(seconds: float) -> str:
    return (datetime.now(UTC) + timedelta(seconds=seconds)).isoformat()


def _code_in(exit_code: int, message: str) -> str:
    if exit_code == 0:
        return ""
    found = re.findall(r"\[(\w+)\]", message)
    assert exit_code == 2 and found, message
    return found[-1]


def by_command(cluster: Cluster, *words: str, release: Path | None = None) -> str:
    source = {"PYTHONPATH": str(release)} if release else {}
    done = run_command(*COMMAND, *words, "-d", str(cluster.dir), "--force", **source)
    return _code_in(done.code, done.message)


def by_prompt(cluster: Cluster, meanwhile: Callable[[], None], *words: str) -> str:
    """Run a command, and agree to its question only after `meanwhile`."""
    with subprocess.Popen(
        [*COMMAND, *words, "-d", str(cluster.dir)],
        env=clean_environment(),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as process:
        assert process.stdout is not None
        shown = ""
        while not shown.endswith("[y/N]: "):
            shown += (letter := process.stdout.read(1))
            assert letter, shown
        meanwhile()
        shown += process.communicate("y\n", LIMIT_S)[0]
    return _code_in(process.returncode, shown)


def _code_of(reply: Reply) -> str:
    assert reply.status < 300 or reply.code, reply
    return reply.code


def by_rest(cluster: Cluster, agent: str, verb: str, path: str, **body: object) -> str:
    return _code_of(send(target_of(cluster), agent, verb, path, body))


def by_page(
    cluster: Cluster,
    agent: str,
    action: str,
    member: str,
    confirmed: Situation | None = None,
    **options: object,
) -> str:
    """Send what a dialog on the page of `agent` sends."""
    seen = asdict(confirmed or situation(cluster, member))
    body = {"action": action, "member": member, "confirmed": seen, **options}
    return _code_of(post_to_page(cluster, agent, body))


def post_to_page(cluster: Cluster, agent: str, body: dict[str, object]) -> Reply:
    return send(target_of(cluster), agent, "POST", "/ui/action", body)


def send(target: Target, agent: str, verb: str, path: str, body: object) -> Reply:
    """Send a request with the login for Patroni's routes, and return any response."""
    headers = {**target.login(), "Content-Type": "application/json"}
    data = b"" if body is None else json.dumps(body).encode()
    sending = Client(tls=target.tls).send(
        agent, target.agents[agent], verb, path, LIMIT_S, body=data, headers=headers
    )
    return asyncio.run(sending)


def by_call(call: Callable[[], object]) -> str:
    try:
        call()
    except Refused as refused:
        return refused.code
    return ""


@contextmanager
def missing_library(cluster: Cluster, member: str) -> Generator[None]:
    """The member runs, but would not start again."""
    file = cluster.members[member].data_dir / "postgresql.auto.conf"
    before = file.read_text()
    file.write_text(f"{before}shared_preload_libraries = 'nosuch'\n")
    try:
        yield
    finally:
        file.write_text(before)


@contextmanager
def expired_password(cluster: Cluster, _member: str) -> Generator[None]:
    """The standbys stream, but could not connect again."""
    primary = cluster.primary()
    alter = f"SET synchronous_commit = local; ALTER ROLE {REPLICATION_USER} VALID UNTIL "
    cluster.sql(primary, alter + "'yesterday'")
    try:
        yield
    finally:
        cluster.sql(primary, alter + "'infinity'")
