"""Tests how a drill cuts a host off from another one. The tests run in a separate network, in which
127.0.0.2 stands for the other host."""

import subprocess
import sys

import pytest

from pgregent.common.adapters.network_partition import addresses
from pgregent.core.errors import Refused
from tests.rigs.waiting import LIMIT_S

SCRIPT = """
import socket, time
from pgregent.common.adapters.network_partition import cut_off

server = socket.create_server(("127.0.0.2", 0))

def answers(timeout=0.3):
    try:
        socket.create_connection(server.getsockname(), timeout).close()
    except TimeoutError:
        return False
    return True

cut_off(["127.0.0.2"], 5, dry_run=True)
assert answers(timeout=None), "it was only tried"
began = time.monotonic()
cut_off(["127.0.0.2", "::2"], 4.5)
assert not answers(), "not cut off"
while not answers():
    pass
assert time.monotonic() - began > 3, "healed early"
"""


@pytest.mark.needs("namespaces")
def test_a_partition_heals_by_itself() -> None:
    command = 'ip link set lo up && exec "$@"'
    python = [sys.executable, "-c", SCRIPT]
    subprocess.run(
        ["unshare", "--net", "sh", "-c", command, "sh", *python], check=True, timeout=LIMIT_S
    )


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "::1"])
def test_members_of_one_machine_cannot_be_partitioned(host: str) -> None:
    with pytest.raises(Refused, match="another member is on this machine"):
        addresses([host])
