"""A real agent with Patroni's settings for one role keeps running, and reports them."""

import json
import re
from pathlib import Path

import pytest

from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.dcs import etcd_servers
from tests.rigs.waiting import until

pytestmark = [pytest.mark.needs("etcd"), pytest.mark.postgresql(19)]

LINES = ["host all reporter all reject"]


def reported(cluster: ConfiguredCluster) -> set[str]:
    """Return the keys that doctor's findings name."""
    return set(re.findall(r"([\w.]+) in the \S+ configuration", cluster.cli("doctor").out))


def test_an_agent_reports_the_keys_until_they_are_removed(bin_dir: Path) -> None:
    for_new_cluster = {"postgresql": {"pg_ident_replica": ["a b c"]}}
    with ConfiguredCluster(bin_dir, ("n1",), for_new_cluster, dcs="etcd") as cluster:
        cluster.postgresql = {"parameters_primary": {"work_mem": "9MB"}}
        cluster.start().wait_passing("/primary")
        in_file = {"postgresql.parameters_primary", "bootstrap.dcs.postgresql.pg_ident_replica"}
        for_primary = {"postgresql": {"pg_hba_primary": LINES}}
        assert cluster.patch("n1", "/config", for_primary) == 422

        etcd_servers.put(
            cluster.dcs_server, "/service/demo/config", json.dumps(for_primary).encode()
        )
        everything = {*in_file, "postgresql.pg_hba_primary"}
        until("the findings", lambda: reported(cluster) == everything)
        cluster.stop("n1")
        cluster.start().wait_passing("/primary")
        assert reported(cluster) == everything
        assert cluster.patch("n1", "/config", {"ttl": 40}) == 200

        done = cluster.cli("edit-config", "--force", "-s", "postgresql.pg_hba_primary=null")
        assert done.code == 0, done.message
        assert reported(cluster) == in_file
