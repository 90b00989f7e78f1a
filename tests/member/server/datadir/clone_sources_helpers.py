"""Helpers that test_clone_sources.py shares with other tests."""

from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.member.server.local_server import LocalServer
from tests.rigs.postgresql.members import shown


def script(text: str, *, no_leader: bool = False) -> ReplicaMethod:
    command = ("sh", "-c", text)
    return ReplicaMethod(name="mine", command=command, gets_parameters=False, no_leader=no_leader)


async def temporary_slots(server: LocalServer) -> int:
    return len(await shown(server, "SELECT 1 FROM pg_replication_slots WHERE temporary"))
