"""Tests that a real Patroni cluster on Consul can be adopted, fail over, and be released, with the
ACLs that the manual gives."""

from pathlib import Path

import psycopg
import pytest
import yaml

from pgregent.common.adapters.dcs.consul.service import service_name
from pgregent.operations.drill.verdict import lost_or_repeated
from tests.patroni.patroni_pair import PatroniPair, done
from tests.rigs.cluster.faults import kill_node
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.dcs import consul_servers
from tests.rigs.dcs.consul_servers import ConsulServer, documented_policy
from tests.rigs.waiting import until
from tests.setup.adoption.adopt_helpers import directories, release_all, start_agents, wait_writes

pytestmark = pytest.mark.needs("micromamba")


def pair_on(consul: ConsulServer, bin_dir: Path) -> PatroniPair:
    pair = PatroniPair(bin_dir, dcs="local")
    section = {
        "host": consul.host,
        "token": consul.new_token(documented_policy(pair.scope)),
        "register_service": True,
        "service_check_interval": "1s",
    }
    pair.dcs_server, pair.store = consul, {"consul": section}
    return pair


def wait_services(pair: PatroniPair, **tags: list[str]) -> None:
    """Wait until these members pass their checks, with these tags."""

    def passing() -> dict[str, list[str]]:
        found = pair.dcs_server.ask("GET", f"health/service/{service_name(pair.scope)}?passing")
        return {one["Service"]["ID"]: one["Service"]["Tags"] for one in found}

    wanted = {f"{pair.scope}/{name}": own for name, own in tags.items()}
    until(f"Consul has {wanted}", lambda: passing() == wanted)


def test_adopt_fail_over_and_release(bin_dir: Path) -> None:
    leads, follows = ["primary", "master"], ["replica"]
    with (
        consul_servers.running(1, consul_servers.ACL) as (consul,),
        pair_on(consul, bin_dir) as pair,
    ):
        primary, standby = pair.members
        with psycopg.connect(pair.dsn, autocommit=True) as conn:
            conn.execute(CREATE)
        before = directories(pair)
        wait_services(pair, **{primary: leads, standby: follows})
        with Writers(pair.dsn, through_entry=1) as writers:
            pair.patronictl("pause", pair.scope, "--wait")
            pair.stop(*pair.names)
            done(pair, "adopt", primary)
            done(pair, "adopt", standby)
            pair.follow_events()
            start_agents(pair, primary, standby)
            wait_writes(writers)
            wait_services(pair, **{primary: leads, standby: follows})
            kill_node(pair, primary)
            wait_writes(writers)
            wait_services(pair, **{standby: leads})
            until("the key leader", lambda: pair.patroni_key("leader") == standby)
            pair.start_stopped()
            assert pair.wait_healthy() == standby
            wait_services(pair, **{standby: leads, primary: follows})
            listed = yaml.safe_load(pair.patronictl("list", "-f", "json"))
            assert [one["Member"] for one in listed if one["Role"] == "Leader"] == [standby]
            pair.stop(primary)
            assert consul.ask("GET", "agent/services").keys() == {f"{pair.scope}/{standby}"}
            release_all(pair, standby, primary)
            wait_writes(writers)
        assert directories(pair) == before, "a data directory was recreated"
        rows = pair.sql(standby, f"SELECT key FROM {TABLE}")
        assert not lost_or_repeated(writers.history, [row[0] for row in rows])
