"""The gate of `pgregent up`, for agents that do not listen on 127.0.0.1.

python -m bench.hosts.gate DIR ADDRESS...
"""

import sys
from collections.abc import Mapping
from dataclasses import fields
from pathlib import Path

from pgregent.operations.client.cluster_dir import ClusterDir, open_cluster
from pgregent.setup.up.gate import run_gate


def main() -> None:
    directory, *addresses = sys.argv[1:]

    class OnHosts(ClusterDir):
        @property
        def agents(self) -> Mapping[str, tuple[str, int]]:
            places = zip(self.nodes, addresses, strict=True)
            return {node.name: (address, node.rest_port) for node, address in places}

    cluster = open_cluster(Path(directory))
    run_gate(OnHosts(**{field.name: getattr(cluster, field.name) for field in fields(cluster)}))


if __name__ == "__main__":
    main()
