"""Runs the gate of a cluster that `pgregent up` has created."""

from pgregent.entry.gate import handover, main
from pgregent.member.config.lockfile import hold_lock
from pgregent.operations.client.cluster_dir import HOST, ClusterDir


def run_gate(cluster: ClusterDir) -> None:
    """Run until SIGTERM or SIGINT. Raises Refused."""
    options = main.GateOptions(
        agents=tuple(f"http://{host}:{port}" for host, port in cluster.agents.values()),
        listen=(HOST, cluster.entry_port),
        listen_read_only=(HOST, cluster.entry_ro_port),
        scope=cluster.scope,
        drain_s=0.0,  # The servers stop too.
    )
    if handover.is_trial():  # The running gate has the lock.
        return
    lock = hold_lock(cluster.gate_lock)
    try:
        main.run_gate(options)
    finally:
        lock.release()
