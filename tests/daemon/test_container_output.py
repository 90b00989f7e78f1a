"""Tests that a real server's log reaches the container's output and the agent, within limits."""

import os
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from pgregent.daemon import container_output
from pgregent.member.config.masking import KnownSecrets
from pgregent.member.server.control.start_failure import is_data_suspect
from pgregent.member.server.local_server import LocalServer
from pgregent.operations.report import logs
from pgregent.postgres.datadir import server_log
from tests.member.server.control.start_failure_helpers import exit_of
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import SMALL, Members, run
from tests.rigs.waiting import until

PASSED_BYTES = 1_000_000
PROCESS_ONE = f"""
import os, sys
from pgregent.daemon import container_init, container_output
container_output.BYTES_PER_PERIOD = {PASSED_BYTES}
container_output.PERIOD_S = 1.0
container_init.fork_agents()
print("the agent runs", flush=True)
sys.stdin.read()
"""


@dataclass(frozen=True)
class Pod:
    server: LocalServer
    output: Path


@pytest.fixture
async def pod(members: Members) -> AsyncIterator[Pod]:
    """A server whose collector writes to a pipe of process 1, as in the chart."""
    links = members.root / "links"
    collector = {"logging_collector": "on", "log_directory": str(links), "log_filename": "log"}
    parameters = {**SMALL, **collector, "log_rotation_size": "0"}
    server = await members.add("n1", postgresql={"parameters": parameters})
    pg.copy_tree(members.template, server.config.data_dir)
    pg.copy_tree(members.template / "pg_notify", links)
    output = members.root / "output"
    with output.open("wb") as file, _process_one(server, file.fileno()) as process:
        until("the agent runs", output.read_text)
        (links / "log").symlink_to(f"/proc/{process.pid}/fd/1")
        yield Pod(server, output)


def _process_one(server: LocalServer, output: int) -> subprocess.Popen[bytes]:
    """Start it as PostgreSQL's user, after its imports, which that user may be unable to read."""
    program = PROCESS_ONE
    if owner := server.config.owner:
        # A change of the user hides /proc/PID/fd, until prctl(PR_SET_DUMPABLE).
        switch = f"import ctypes; os.setgid({owner.gid}); os.setuid({owner.uid}); "
        switch += "ctypes.CDLL(None).prctl(4, 1)\n"
        program = program.replace("container_init.fork", f"{switch}container_init.fork")
    return subprocess.Popen(
        [sys.executable, "-c", program],
        env={**os.environ, container_output.VARIABLE: str(server.config.log_file)},
        stdin=subprocess.PIPE,
        stdout=output,
    )


async def test_the_agent_finds_why_a_start_has_failed(members: Members, pod: Pod) -> None:
    config = pod.server.config
    status = config.data_dir / "pg_wal" / "archive_status"
    aside = status.rename(members.root / "archive_status")
    status.touch()
    _, data_at_fault = await exit_of(pod.server, members.deadline)
    assert not data_at_fault
    until("the cause", lambda: "required WAL directory" in server_log.read_end(config).last_fatal)
    assert "required WAL directory" in pod.output.read_text()
    assert "the agent runs" not in config.log_file.read_text()

    status.unlink()
    aside.rename(status)
    for segment in (config.data_dir / "pg_wal").glob("0*"):
        segment.write_bytes(bytes(segment.stat().st_size))
    mark = server_log.mark(config, time.time())
    await exit_of(pod.server, members.deadline)
    until("the evidence", lambda: is_data_suspect(server_log.read_since(config, mark)))


async def test_a_flood_fills_neither_the_volume_nor_the_output(members: Members, pod: Pod) -> None:
    config = pod.server.config
    began = time.monotonic()
    await pod.server.start("", "", None, False, members.deadline)
    flood = "FOR i IN 1..4000 LOOP RAISE LOG '%', repeat('x', 10000); END LOOP"
    await run(pod.server, f"DO $$ BEGIN {flood}; RAISE LOG 'the %', 'end'; END $$")
    until("the agent reads the end", lambda: "the end" in server_log.read_end(config).text)
    periods = time.monotonic() - began + 1
    assert pod.output.stat().st_size < periods * PASSED_BYTES * 1.1
    until("the loss is reported", lambda: "pgregent: dropped" in pod.output.read_text())
    kept = sum(file.stat().st_size for file in config.log_file.parent.iterdir())
    assert container_output.ROTATE_BYTES <= kept < 2.1 * container_output.ROTATE_BYTES
    assert str(config.log_file) in server_log.location(config)

    # Just after a rotation, the end is in the previous file.
    config.log_file.replace(server_log.rotated(config.log_file))
    config.log_file.touch()
    assert "the end" in server_log.read_end(config).text
    texts, _ = logs.read_server_logs(
        data_dir=config.data_dir, log_file=config.log_file, since=0, known=KnownSecrets(())
    )
    assert "the end" in "".join(texts.values())
