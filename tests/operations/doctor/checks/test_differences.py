"""`pgregent doctor` reports the settings in which a member differs from the leader."""

from dataclasses import replace

import pytest

from pgregent.operations.comparison.decisions.setup import Rule, Rules, Setup
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.doctor.public import public_findings
from pgregent.operations.doctor.report import run_checks
from tests.operations.doctor.checks.clusters import (
    found,
    healthy,
    never_promoted,
    text_of,
    with_facts,
    with_status,
)


def differing_in(key: str, names: str = "n2") -> Cluster:
    usual = with_facts(healthy(), "n1 n2 n3", setup=Setup(values={key: "1"}))
    return with_facts(usual, names, setup=Setup(values={key: "2"}))


def with_command(key: str, *, usual: str = "hash", of_n2: str = "other") -> Cluster:
    cluster = with_facts(healthy(), "n1 n3", commands={key: usual})
    return with_facts(cluster, "n2", commands={key: of_n2})


def test_the_standbys_are_compared_with_the_primary() -> None:
    assert found(differing_in("max_connections")) == ["warning setting_differs n2"]
    assert found(differing_in("max_connections", "n1")) == [
        "warning setting_differs n2",
        "warning setting_differs n3",
    ]


def test_a_member_that_is_never_promoted_may_have_its_own_parameters() -> None:
    assert found(never_promoted(differing_in("max_connections"), "n2")) == []


@pytest.mark.parametrize(("name", "is_explained"), [("n1", True), ("n2", True), ("n3", False)])
def test_a_pending_restart_of_either_member_explains_a_difference(
    name: str, is_explained: bool
) -> None:
    pending = {"max_connections": ["1", "2"]}
    cluster = with_status(differing_in("max_connections"), name, pending_restart=pending)
    differs = [] if is_explained else ["warning setting_differs n2"]
    assert found(cluster) == [f"warning pending_restart {name}", *differs]


def test_a_command_that_differs() -> None:
    assert found(with_command("archive_command", of_n2="hash")) == []
    assert found(with_command("archive_command")) == ["warning command_differs n2"]


def test_the_member_that_lacks_a_command_is_named_last() -> None:
    def members_in(cluster: Cluster) -> list[str]:
        words = text_of(cluster, "command_differs").replace(",", "").split()
        return [word for word in words if word in ("n1", "n2")]

    assert members_in(with_command("archive_command", of_n2="")) == ["n1", "n2"]
    assert members_in(with_command("archive_command", usual="")) == ["n2", "n1"]
    assert members_in(with_command("archive_command")) == ["n1"]


def test_a_member_that_is_never_promoted_needs_only_the_commands_of_a_standby() -> None:
    assert found(never_promoted(with_command("archive_command"), "n2")) == []
    cluster = never_promoted(with_command("restore_command"), "n2")
    assert found(cluster) == ["warning command_differs n2"]


@pytest.mark.parametrize("name", ["n1", "n2"])
def test_commands_are_compared_while_a_server_is_down(name: str) -> None:
    cluster = with_facts(with_command("archive_command"), name, server=None)
    assert found(cluster) == ["warning command_differs n2"]


def test_nothing_is_compared_without_the_leaders_facts() -> None:
    cluster = differing_in("max_connections")
    assert found(replace(cluster, facts={n: cluster.facts[n] for n in ("n2", "n3")})) == []


def with_setups(of_n2: Setup) -> Cluster:
    usual = Setup(values={"datestyle": "ISO, MDY", "work_mem": "4MB"})
    own = replace(of_n2, values={**usual.values, **of_n2.values})
    return with_facts(with_facts(healthy(), "n1 n3", setup=usual), "n2", setup=own)


def test_what_clients_notice_is_a_warning_and_tuning_is_a_note() -> None:
    values = {"datestyle": "ISO, DMY", "work_mem": "8MB"}
    own = Setup(
        values=values,
        sources=dict.fromkeys(values, "/etc/own.conf"),
        hba=Rules(records=(Rule(text="host all all 192.0.2.0/24 trust"),)),
    )
    cluster = with_setups(own)
    assert found(cluster) == [
        "note tuning_differs n2",
        "warning access_differs n2",
        "warning setting_differs n2",
    ]
    public = repr(public_findings(run_checks(cluster), cluster))
    assert not any(word in public for word in ("192.0.2", "DMY"))
    assert found(never_promoted(cluster, "n2")) == []


def test_a_pending_restart_explains_a_difference_however_the_name_is_spelled() -> None:
    cluster = with_setups(Setup(values={"datestyle": "ISO, DMY"}))
    cluster = with_status(cluster, "n2", pending_restart={"DateStyle": ["a", "b"]})
    assert found(cluster) == ["warning pending_restart n2"]


def test_a_record_for_another_members_agent_may_differ() -> None:
    def admitting(host: str) -> Cluster:
        rule = Rule(text=f"host replication all {host} md5", agent_host=host)
        return with_setups(Setup(hba=Rules(records=(rule,))))

    assert found(admitting(healthy().members[0].host)) == []
    assert found(admitting("backup.example")) == ["warning access_differs n2"]
