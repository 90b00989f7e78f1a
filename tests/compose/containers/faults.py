"""Injects faults into a primary's container. Each fault returns a function that undoes it."""

from collections.abc import Callable

from tests.compose.containers import figures
from tests.compose.containers.engine import healthy, primary_of, run
from tests.compose.containers.load import load
from tests.rigs.waiting import until

Undo = Callable[[], object]


def stop(node: str) -> Undo:
    run("docker", "stop", node)
    return lambda: run("docker", "start", node)


def kill(node: str) -> Undo:
    run("docker", "kill", node)
    return lambda: run("docker", "start", node)


def pause(node: str) -> Undo:
    run("docker", "pause", node)
    return lambda: run("docker", "unpause", node)


def disconnect(node: str) -> Undo:
    (network,) = run(
        "docker",
        "inspect",
        "-f",
        "{{range $k, $_ := .NetworkSettings.Networks}}{{$k}}{{end}}",
        node,
    ).split()
    run("docker", "network", "disconnect", network, node)
    return lambda: run("docker", "network", "connect", network, node)


def fail_over(nodes: tuple[str, ...], first_number: int, fault: Callable[[str], Undo]) -> None:
    """Apply the fault to the primary while clients write. Check that another member takes over,
    that no commit is lost, and that the cluster becomes healthy again."""
    primary = primary_of(nodes)
    with load(first_number=first_number) as running:
        running.strike()
        undo = fault(primary)
        try:
            running.resumes()
        finally:
            undo()
        until("the cluster is healthy", lambda: healthy(nodes))
    figures.note(f"docker {fault.__name__} of the primary, {len(nodes)} nodes", running)
    assert primary_of(nodes) != primary
