"""Benchmarks repeat a failure many times on one cluster. pgregent would take that for a flapping
link, and delay the failovers."""

from tests.rigs.cluster.nodes import Nodes

NO_DAMPING = {"failover_damping_period": 0}
"""For the dynamic configuration."""


def stop_damping(cluster: Nodes) -> None:
    """Change a running cluster's configuration. Raises RuntimeError."""
    done = cluster.cli("edit-config", "--set", "failover_damping_period=0", "--force", "-q")
    if done.code:
        raise RuntimeError(f"could not turn damping off: {done.message}")
