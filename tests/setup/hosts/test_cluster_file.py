"""What the command line of `init` and cluster.yml may say, and which cluster results."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from pgregent.core.errors import Refused
from pgregent.setup.hosts import cluster_file, sites
from pgregent.setup.hosts.cluster_file import Cluster, Request
from tests.setup.hosts.init_helpers import FOURTH, HOSTS

NOTHING = Request(
    hosts=(),
    scope=None,
    dcs=None,
    witness=None,
    pgbouncer=False,
    aliases=(),
    remove=(),
    layout=None,
    pg_version=None,
    pgbackrest=None,
    virtual_ip=None,
)
IPV6 = ("db1=2001:db8::1", "db2=2001:db8::2", "db3=2001:DB8:0::3")


def init(before: Cluster | None = None, **given: Any) -> Cluster:
    request = replace(NOTHING, **{"hosts": () if before else HOSTS, **given})
    return cluster_file.apply(request, before, Path("cluster.yml"))


def in_sites(letters: str) -> tuple[str, ...]:
    return tuple(f"db{n}=192.0.2.1{n}@{site}" for n, site in enumerate(letters, 1))


def edited(folder: Path, cluster: Cluster, **keys: Any) -> Cluster | None:
    (folder / "cluster.yml").write_text(yaml.safe_dump(yaml.safe_load(cluster.text()) | keys))
    return cluster_file.read(folder)


def test_the_defaults_of_a_new_cluster() -> None:
    cluster = init(hosts=(*HOSTS, FOURTH))
    assert (cluster.scope, cluster.layout, cluster.wal_segment_size) == ("main", "debian", 16)
    assert cluster.services("db3") == ["etcd", "agent", "haproxy", "haproxy-watch"]
    assert cluster.services("db4") == ["agent", "haproxy", "haproxy-watch"]
    assert (cluster.dynamic_pg_hba, cluster.local_reads, cluster.pgbackrest) == (True, False, {})
    assert len({*cluster.passwords.model_dump().values(), init().passwords.key}) == 5


def test_a_second_run_keeps_every_choice(tmp_path: Path) -> None:
    choices = {"scope": "shop", "dcs": "zookeeper", "witness": "db4", "wal_segment_size": 4}
    more = {"pg_version": 17, "virtual_ip": "192.0.2.99", "failover_timeout": 9, "pgbouncer": True}
    first = init(hosts=(*HOSTS, FOURTH), aliases=("*.example", "192.0.2.7"), **choices, **more)
    assert first.model_dump(include={*choices, *more}) == choices | more
    assert (first.dcs_hosts, first.services("db4")) == (["db1", "db2", "db4"], ["zookeeper"])
    assert first.entry_names == ["*.example", "192.0.2.7", "192.0.2.99"]
    assert edited(tmp_path, first) == init(first) == first
    assert init(first, hosts=HOSTS, aliases=("*.example",), **choices) == first


def test_the_file_has_no_key_of_an_unused_feature() -> None:
    """An earlier release would refuse a key that it does not know."""
    assert not yaml.safe_load(init().text()).keys() & {"host_sites", "local_reads", "pgbackrest"}


def test_a_file_of_an_earlier_release_gets_no_new_feature(tmp_path: Path) -> None:
    document = yaml.safe_load(init().text())
    del document["dynamic_pg_hba"]
    (tmp_path / "cluster.yml").write_text(yaml.safe_dump(document))
    assert not init(cluster_file.read(tmp_path)).dynamic_pg_hba


@pytest.mark.parametrize(
    ("given", "why"),
    [
        ({"hosts": HOSTS[:2]}, "at least three"),
        ({"hosts": (*HOSTS, "db4")}, "expected NAME=ADDRESS, "),
        ({"hosts": (*HOSTS, "db4@a")}, "expected NAME=ADDRESS@SITE"),
        ({"hosts": (*HOSTS, "db1=192.0.2.9")}, "given twice"),
        ({"hosts": (*HOSTS, "db_4=192.0.2.9")}, "a name of letters"),
        ({"hosts": (*HOSTS, "db4=192.0.2.9:5432")}, "without a port"),
        ({"hosts": (*HOSTS, "db4=127.0.0.1")}, "other hosts reach"),
        ({"hosts": (*HOSTS, "db4=0.0.0.0")}, "other hosts reach"),
        ({"hosts": (*HOSTS, "db4=224.0.0.1")}, "other hosts reach"),
        ({"hosts": (*IPV6, "db4=fe80::1%eth0")}, "other hosts reach"),
        ({"hosts": (*HOSTS, "db4=192.0.2.11")}, "a different address"),
        ({"hosts": (*HOSTS, "db4=2001:db8::4")}, "only IPv4 or only IPv6"),
        ({"hosts": (*HOSTS, f"{FOURTH}@a")}, "no site for db1, db2, db3"),
        ({"hosts": in_sites("ab-")}, "a site's name"),
        ({"witness": "db9"}, "witness"),
        ({"virtual_ip": "192.0.2.11"}, "virtual_ip"),
        ({"virtual_ip": "2001:db8::9"}, "virtual_ip"),
        ({"hosts": IPV6, "virtual_ip": "192.0.2.9"}, "virtual_ip"),
        ({"layout": "rpm", "dcs": "zookeeper"}, "no RPM"),
        ({"aliases": ("no name",)}, "a DNS name or an IP address"),
        ({"local_reads": True}, "--local-reads needs sites"),
        ({"pgbackrest": "relative"}, "an absolute path"),
        ({"wal_segment_size": 3}, "a power of two"),
        ({"pg_version": 13}, "pg_version"),
    ],
)
def test_a_bad_command_line(given: dict[str, Any], why: str) -> None:
    with pytest.raises(Refused, match=why):
        init(**given)


@pytest.mark.parametrize(
    ("given", "why"),
    [
        ({"scope": "other"}, "--scope: found other"),
        ({"witness": "db3"}, "has none"),
        ({"wal_segment_size": 4}, "--wal-segment-size"),
        ({"hosts": ("db1=192.0.2.99",)}, "address has changed"),
        ({"hosts": ("db1=192.0.2.99@a",)}, "address has changed"),
        ({"hosts": ("db1@b",)}, "site has changed"),
        ({"hosts": ("db1",)}, "expected NAME=ADDRESS, "),
        ({"hosts": ("db5=192.0.2.15",)}, "no site for db5"),
        ({"remove": ("db1",)}, "runs a DCS server"),
        ({"remove": ("db9",)}, "not one of the hosts"),
    ],
)
def test_a_cluster_does_not_change_by_mistake(given: dict[str, Any], why: str) -> None:
    with pytest.raises(Refused, match=why):
        init(init(hosts=in_sites("abca")), **given)


def test_hosts_come_and_go_with_their_sites() -> None:
    placed = init(init(), hosts=("db1@a", "db2@b", "db3@A"), local_reads=True)
    assert placed.hosts_by_site == {"a": ["db1", "db3"], "b": ["db2"]}
    grown = init(placed, hosts=("db1@A", f"{FOURTH}@c"))
    assert (grown.host_sites["db1"], grown.dcs_hosts) == ("a", ["db1", "db2", "db3"])
    assert init(grown, remove=("db4",)) == placed
    assert init(hosts=IPV6, virtual_ip="2001:db8::9").hosts["db3"] == "2001:db8::3"


def test_backups_get_a_schedule_only_when_they_are_turned_on(tmp_path: Path) -> None:
    first = init(pgbackrest="/one")
    assert first.backup_schedule.full
    assert first.pgbackrest == {"repo1-retention-full": 2, "start-fast": True, "repo1-path": "/one"}
    own = edited(tmp_path, first, backup_schedule={}, pgbackrest={"exclude": ["a", 1]})
    moved = init(own, pgbackrest="/two")
    assert moved.pgbackrest == {"exclude": ["a", 1], "repo1-path": "/two"}
    assert not moved.backup_schedule.full


@pytest.mark.parametrize(
    ("keys", "why"),
    [
        ({"pgbounser": True}, "unknown key.*pgbouncer"),
        ({"backup_schedule": {"ful": "0 1 * * 0"}}, "unknown key.*full"),
        ({"aliases": [7]}, "put it in quotes"),
        (
            {"passwords": dict.fromkeys(("superuser", "replication", "restapi", "key"), "a\tb")},
            "printable",
        ),
        ({"dcs_hosts": ["db1", "db2"]}, "at least three"),
        ({"dcs_hosts": ["db1", "db2", "db9"]}, "at least three"),
        ({"dcs_hosts": ["db1", "db2", "db3", "db3"]}, "each once"),
        ({"host_sites": {"db1": "a"}}, "add or remove db2, db3"),
        ({"host_sites": {"db1": 1, "db2": "b", "db3": "c"}}, "a site's name in quotes"),
        ({"local_reads": True}, "false without host_sites"),
        ({"wal_segment_size": True}, "a power of two"),
        ({"backup_schedule": {"full": "0 1 * * 0"}}, "no schedule without"),
        ({"pgbackrest": {"pg1-path": "/d"}}, "section"),
        ({"pgbackrest": {"Repo1": "/d"}}, "section"),
        ({"pgbackrest": {"exclude": ""}}, "one line of text"),
        ({"pgbackrest": {"exclude": ["a\nb"]}}, "one line of text"),
        ({"pgbackrest": {"exclude": {"a": 1}}}, "one line of text"),
        ({"agent": {"pgregent": {"key": "mine"}}}, "`init` sets this key"),
    ],
)
def test_a_bad_file(tmp_path: Path, keys: dict[str, Any], why: str) -> None:
    cluster = init()
    with pytest.raises(Refused, match=why) as refusal:
        edited(tmp_path, cluster, **keys)
    assert cluster.passwords.key not in str(refusal.value)


@pytest.mark.parametrize(
    ("agent", "given"),
    [
        ({"site": "x"}, {"hosts": in_sites("abc")}),
        ({"bootstrap": {"dcs": {"failover_timeout": 9}}}, {"failover_timeout": 5}),
    ],
)
def test_a_shared_key_is_refused_only_if_init_sets_it(
    tmp_path: Path, agent: dict[str, Any], given: dict[str, Any]
) -> None:
    assert edited(tmp_path, init(), agent=agent)
    with pytest.raises(Refused, match="`init` sets this key"):
        edited(tmp_path, init(**given), agent=agent)


def test_only_an_empty_directory_or_a_valid_file_is_used(tmp_path: Path) -> None:
    assert cluster_file.read(tmp_path) is cluster_file.read(tmp_path / "absent") is None
    (tmp_path / "mine").touch()
    for foreign in (tmp_path, tmp_path / "mine"):
        with pytest.raises(Refused, match="is not empty"):
            cluster_file.read(foreign)
    for line, why in (("scope: twice", "merge the two"), ("[", "not valid YAML")):
        (tmp_path / "cluster.yml").write_text(f"{init().text()}{line}\n")
        with pytest.raises(Refused, match=why):
            cluster_file.read(tmp_path)


def test_the_dcs_is_spread_and_a_site_that_is_critical_is_named(tmp_path: Path) -> None:
    spread = init(hosts=in_sites("aabc"), witness="db4")
    assert list(sites.layout(spread)) == [
        "site a: db1, db2; 1 of 3 DCS servers",
        "site b: db3; 1 of 3 DCS servers",
        "site c: db4 (witness); 1 of 3 DCS servers",
    ]
    assert (list(sites.warnings(spread)), sites.dynamic_keys(spread)["sites"]) == ([], ["a", "b"])

    def warnings(cluster: Cluster | None) -> str:
        assert cluster
        return "\n".join(sites.warnings(cluster))

    assert "from db2 to db3," in warnings(edited(tmp_path, spread, dcs_hosts=["db1", "db2", "db4"]))
    assert "less than half" in warnings(edited(tmp_path, spread, dcs_hosts=[*spread.hosts]))
    one_site = init(hosts=in_sites("aab"), witness="db3")
    assert "all members are in site a" in warnings(one_site)
    assert "each of three sites" in warnings(one_site)
    assert sites.dynamic_keys(one_site) == {}
