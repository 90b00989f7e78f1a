"""The processes of a cluster, as /proc shows them."""

from dataclasses import dataclass
from pathlib import Path

from pgregent.common.adapters.processes import is_alive
from pgregent.member.config.lockfile import lock_holder
from pgregent.operations.client.cluster_dir import ClusterDir, up_lock
from pgregent.postgres.system.postmaster import postmaster_of


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberProcesses:
    """The pids of one member. None means not running."""

    agent: int | None
    guard: int | None
    postmaster: int | None


def member_processes(cluster: ClusterDir, name: str) -> MemberProcesses:
    """Return the processes that are running for the member."""
    return MemberProcesses(
        agent=lock_holder(cluster.agent_lock(name)),
        guard=guard_pid(cluster, name),
        postmaster=postmaster_of(cluster.data_dir(name)),
    )


def up_pid(cluster: ClusterDir) -> int | None:
    """Return the pid of the `up` that supervises this cluster."""
    return lock_holder(up_lock(cluster.path))


def gate_pid(cluster: ClusterDir) -> int | None:
    return lock_holder(cluster.gate_lock)


def pooler_pids(cluster: ClusterDir) -> dict[str, int | None]:
    """Return the pids of PgBouncer ("pooler") and of its watcher."""
    locks = {"pooler": cluster.pooler_lock, "watcher": cluster.watcher_lock}
    return {name: lock_holder(lock) for name, lock in locks.items()}


def guard_pid(cluster: ClusterDir, name: str) -> int | None:
    """Find the guard by its command line: probing its lock could keep a guard from starting."""
    pid = _first_number(cluster.state_dir(name) / "guard.lock")
    if pid is None or not is_alive(pid):
        return None
    try:
        words = Path(f"/proc/{pid}/cmdline").read_bytes().decode(errors="replace").split("\0")
    except OSError:
        return None
    is_ours = str(cluster.data_dir(name)) in words or str(cluster.state_dir(name)) in words
    return pid if is_ours and any("guard" in Path(word).name for word in words) else None


def _first_number(path: Path) -> int | None:
    try:
        lines = path.read_text(errors="replace").splitlines()
    except OSError:
        return None
    number = lines[0].strip() if lines else ""
    return int(number) if number.isdigit() and int(number) > 0 else None
