"""The dynamic configurations with which `install` connects two sites."""

from pgregent.member.config.strict_mode import AFTER_FIRST_STANDBY, NEW_CLUSTER, STRICT
from pgregent.setup.second_site import documents

APP = "hostssl app app 192.0.2.21/32 scram-sha-256"
SLOT = {"type": "physical"}


def test_only_the_sites_own_lines_are_replaced() -> None:
    config = documents.admitting({"postgresql": {"pg_hba": [APP]}}, "third", ["c"])
    config = documents.admitting(config, "second", ["a", "b"])
    assert documents.admitting(config, "second", ["b", "a"]) == config
    lines = documents.admitting(config, "second", ["a", "d"])["postgresql"]["pg_hba"]
    assert [line.partition(" #")[0] for line in lines] == ["a", "d", "c", APP]


def test_a_slot_joins_those_under_any_of_patronis_names() -> None:
    config = documents.with_slot({"permanent_slots": {"barman": None}}, "second")
    assert config == {"permanent_slots": {"second": SLOT, "barman": None}}


def test_only_a_cluster_that_follows_the_site_gets_its_hosts() -> None:
    def host(section: dict[str, str]) -> object:
        return documents.following({"standby_cluster": section}, ["a", "c"])["standby_cluster"]

    assert host({"host": "a,b", "port": "1"}) == {"host": "a,c", "port": "1"}
    for section in ({}, {"host": "x"}, {"host": "c, a"}, {"host": "a,b", "port": "1,2"}):
        assert host(section) == section


def test_the_second_site_gets_all_but_what_describes_the_first() -> None:
    first = {
        "pause": True,
        "standby_cluster": {},
        "failback": {"member": "db1"},
        "sites": ["a", "b"],
        "failover_timeout": 6,
        "slots": {"barman": SLOT},
        "postgresql": {"pg_hba": [APP], "parameters": {"work_mem": "9MB", "jit": "off"}},
    }
    own = {"postgresql": {"pg_hba": ["mine"], "parameters": {"work_mem": "1MB"}}}
    cdc = {"type": "logical", "database": "app", "plugin": "pgoutput"}
    slots = [{"name": "cdc", **cdc}, {"name": "scratch", **cdc}, {"name": "db2", **SLOT}]
    logical = documents.logical_slots(slots, [{"name": "scratch"}])
    admitted = documents.admitting(first, "second", ["a"])
    assert documents.of_second_site(admitted, own, "second", logical) == {
        "failover_timeout": 6,
        "slots": {"barman": SLOT, "cdc": cdc, "second": SLOT},
        "postgresql": {"pg_hba": [APP], "parameters": {"work_mem": "1MB", "jit": "off"}},
    }


def test_strict_mode_follows_the_second_sites_own_size_unless_an_operator_has_set_it() -> None:
    def keys(first: documents.Document, own: documents.Document) -> documents.Document:
        found = documents.of_second_site(first, own, "second", {})
        return {key: found[key] for key in NEW_CLUSTER if key in found}

    assert keys(NEW_CLUSTER, {}) == {}
    assert keys({STRICT: False}, NEW_CLUSTER) == NEW_CLUSTER
    assert keys({STRICT: True}, NEW_CLUSTER) == {STRICT: True, AFTER_FIRST_STANDBY: False}
    assert keys({STRICT: True}, {STRICT: False}) == {}
