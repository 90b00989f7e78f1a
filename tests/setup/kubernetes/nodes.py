"""Adds further nodes to a cluster, and cuts their power.

Such a node runs only containerd and kubelet, and has a cable to the first node's bridge. The first
node has the API server, DNS and kube-proxy, so it cannot be lost. Every node sees every volume.
"""

from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

from tests.rigs.waiting import until
from tests.setup.kubernetes import files
from tests.setup.kubernetes.cluster import SLOW_S, Cluster

FURTHER = {"further": "yes"}
"""The label of the further nodes."""


class Node:
    def __init__(self, cluster: Cluster, name: str) -> None:
        self._cluster = cluster
        self._power = ExitStack()
        self.name = name
        self.pid = 0

    def power_on(self) -> None:
        self.pid = self._power.enter_context(self._cluster.further_servers(self.name))
        cable = ("type", "veth", "peer", "name", "uplink", "netns", str(self.pid))
        self._cluster.output("ip", "link", "add", self.name, "master", "pods", "up", *cable)
        self._power.callback(self._cluster.output, "ip", "link", "delete", self.name)

    def power_off(self) -> None:
        """The cable goes before the processes, so that no peer learns of a connection's end."""
        self._power.close()

    def is_ready(self) -> bool:
        found = self._cluster.get(f"/api/v1/nodes/{self.name}")
        conditions = found["status"]["conditions"] if found["kind"] == "Node" else ()
        return any((one["type"], one["status"]) == ("Ready", "True") for one in conditions)


@contextmanager
def further_nodes(cluster: Cluster) -> Generator[dict[str, Node]]:
    """Run the further nodes, with the first node's image, and yield them by name."""
    nodes = {name: Node(cluster, name) for name in files.FURTHER_NODES}
    with ExitStack() as stack:
        for node in nodes.values():
            stack.callback(node.power_off)
            node.power_on()
        _copy_image(cluster, [node.pid for node in nodes.values()])
        until(
            "the nodes are ready", lambda: all(map(Node.is_ready, nodes.values())), timeout=SLOW_S
        )
        labels = (f"{key}={value}" for key, value in FURTHER.items())
        cluster.output("kubectl", "label", "node", *nodes, *labels)
        yield nodes


def _copy_image(cluster: Cluster, nodes: list[int]) -> None:
    archive = cluster.directory / "image.tar"
    cluster.ctr(cluster.pid, "images", "export", archive, f"{files.REPOSITORY}:{files.TAG}")
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: cluster.ctr(node, "images", "import", archive), nodes))
    archive.unlink()
