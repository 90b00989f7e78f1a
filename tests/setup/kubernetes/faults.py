"""Disturbs a Helm release while clients write. Each function returns when its fault is over."""

import asyncio
import time
from collections.abc import Callable

from pgregent.common.client.statuses import fetch_statuses
from tests.rigs.cluster.writers import Writers
from tests.rigs.waiting import until
from tests.setup.kubernetes.release import Release, wait_for_commits

Fault = Callable[[Release, Writers], None]


def delete(release: Release, writers: Writers) -> None:
    release.delete_pods(release.healthy()["name"])


def kill(release: Release, writers: Writers) -> None:
    before = release.healthy()
    release.cluster.kill_pod(release.uids()[before["name"]])
    wait_for_new_term(writers, before["term"])


def freeze(release: Release, writers: Writers) -> None:
    before = release.healthy()
    with release.cluster.frozen_pod(release.uids()[before["name"]]):
        wait_for_new_term(writers, before["term"])


def drain(release: Release, writers: Writers) -> None:
    """Evict only the primary's pod. The disruption budget must then protect the other members."""
    primary = release.healthy()["name"]
    command = ("kubectl", "drain", "node", "--delete-emptydir-data", "--pod-selector")
    label = "statefulset.kubernetes.io/pod-name"
    try:
        release.cluster.output(*command, f"{label}={primary}")
        wait_for_commits(writers)
        other = min(release.pods().keys() - {primary})
        second = release.cluster.run(*command, f"{label}={other}", "--timeout=1s")
        assert "would violate the pod's disruption budget" in second.stderr, second
    finally:
        release.cluster.output("kubectl", "uncordon", "node")


def update(release: Release, writers: Writers) -> None:
    release.upgrade(podAnnotations={"updated": str(time.time())})


def replace_all(release: Release, writers: Writers) -> None:
    release.delete_pods(*release.pods())


def scale(release: Release, writers: Writers) -> None:
    """Add a member, make it the primary, and remove it."""
    count = len(release.pods())
    release.cluster.create_volumes(1)
    release.upgrade(replicas=count + 1)
    release.pgregent("switchover", "--candidate", f"{release.name}-{count}", "--force")
    wait_for_commits(writers)
    release.healthy()  # The chart removes no member while another is not ready.
    release.upgrade(replicas=count)
    release.kubectl("delete", "pvc", f"data-{release.name}-{count}")


def stop_api_server(release: Release, writers: Writers) -> None:
    """Suspend the API server until all agents have noticed, and for longer than the primary's
    lease."""
    agents, lease = release.agents(), release.values.get("agent", {}).get("lease", 5)

    def noticed() -> bool:
        statuses = asyncio.run(fetch_statuses(*agents)).by_node.values()
        return all(status and not status.dcs.ok for status in statuses)

    with release.cluster.stopped_api_server():
        wait_for_commits(writers, after=lease + 1)
        until("the agents miss the API server", noticed)
    until("the agents reach the API server", lambda: _all_reach_dcs(release))


def _all_reach_dcs(release: Release) -> bool:
    return all(status and status.dcs.ok for status in release.statuses().by_node.values())


def wait_for_new_term(writers: Writers, old: int) -> None:
    moment = time.monotonic()
    until(
        "a new primary commits", lambda: any((a.timeline or 0) > old for a in writers.since(moment))
    )


ALL: tuple[Fault, ...] = (delete, kill, freeze, drain, update, replace_all, scale, stop_api_server)
