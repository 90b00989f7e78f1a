"""Tests a real agent as it runs in a pod: as process 1, on a volume whose file modes get
changed."""

import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import psycopg
import pytest

from tests.rigs import places
from tests.rigs.cluster import processes
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.ports import free_ports
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.needs("namespaces", "root", "postgresql-15")

FILE = """\
scope: demo
name: n1
local: {{path: {folder}/dcs.sqlite}}
restapi: {{listen: "127.0.0.1:{rest}"}}
postgresql:
  listen: 127.0.0.1:{sql}
  data_dir: {folder}/data
  bin_dir: {bin_dir}
  parameters: {{unix_socket_directories: ""}}
  authentication:
    superuser: {{username: postgres, password: secret}}
    replication: {{username: replicator, password: secret}}
"""


@dataclass
class Pod:
    folder: Path
    port: int

    def start(self, before: str = "") -> subprocess.Popen[str]:
        namespaces = ("unshare", "--pid", "--fork", "--mount-proc", "--kill-child")
        agent = (*COMMAND, "agent", str(self.folder / "agent.yml"))
        with (self.folder / "agent.log").open("w") as log:
            return subprocess.Popen(
                [*namespaces, "sh", "-ec", f'{before}\nexec "$@"', "sh", *agent],
                env=clean_environment() | {"KUBERNETES_SERVICE_HOST": "127.0.0.1"},
                stderr=log,
                text=True,
            )

    def connect(self) -> psycopg.Connection:
        self.wait_for_log("n1: primary (term 1)")
        conninfo = f"host=127.0.0.1 port={self.port} user=postgres password=secret"
        return psycopg.connect(conninfo, autocommit=True)

    def wait_for_log(self, text: str) -> None:
        try:
            until(text, lambda: text in self.log())
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.log()}") from None

    def log(self) -> str:
        return (self.folder / "agent.log").read_text()


@pytest.fixture
def pod(bin_dir: Path) -> Iterator[Pod]:
    folder, (sql, rest) = places.make_directory("pod-"), free_ports(2)
    shutil.chown(folder, "postgres")
    text = FILE.format(folder=folder, sql=sql, rest=rest, bin_dir=bin_dir)
    (folder / "agent.yml").write_text(text)
    yield Pod(folder, sql)
    processes.kill_all_of(folder)


def children(parent: int) -> list[int]:
    return [int(pid) for pid in Path(f"/proc/{parent}/task/{parent}/children").read_text().split()]


def test_postgresql_outlives_its_agents_and_a_change_of_modes(pod: Pod) -> None:
    container = pod.start()
    with pod.connect() as conn:
        (first,) = children(container.pid)
        conn.execute("CREATE TABLE kept AS SELECT 1")
        os.kill(first, signal.SIGUSR1)
        pod.wait_for_log("took over the running primary")
        conn.execute("INSERT INTO kept VALUES (2)")

        before = children(first)
        inside = ("nsenter", "--target", str(first), "--pid")
        subprocess.run([*inside, "sh", "-c", "sleep 0.1 &"], check=True)
        until("the orphan is reaped", lambda: children(first) == before)
    os.kill(first, signal.SIGTERM)
    assert container.wait(LIMIT_S) == 0, pod.log()

    subprocess.run(["chmod", "-R", "g+rwX", pod.folder], check=True)
    container = pod.start()
    with pod.connect() as conn:
        assert conn.execute("SELECT count(*) FROM kept").fetchall() == [(2,)]
    assert "from 0770 to 0700" in pod.log()

    (first,) = children(container.pid)
    os.kill(first, signal.SIGUSR1)
    pod.wait_for_log("starting the next one")
    os.kill(first, signal.SIGINT)
    assert container.wait(LIMIT_S) == 0, pod.log()
    assert "PostgreSQL is stopped" in pod.log()


def test_a_state_directory_outside_the_volume_is_refused(pod: Pod) -> None:
    file = pod.folder / "agent.yml"
    file.write_text(file.read_text().replace(f"{pod.folder}/data", "/mnt"))
    assert pod.start("mount -t tmpfs volume /mnt").wait(LIMIT_S) == 2
    assert "such as /mnt/data; otherwise the member's state is lost" in pod.log()
