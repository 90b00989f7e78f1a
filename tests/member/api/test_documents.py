"""Tests the JSON documents and the metrics that the REST API serves to other tools."""

from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import aiohttp
from prometheus_client.parser import text_string_to_metric_families

from pgregent import __version__
from pgregent.common.messages.status import ProcessIds
from pgregent.core.state import State
from pgregent.core.types.observation import PgState, Postgres, Walsender
from pgregent.core.types.register import SyncSet
from pgregent.member.api import metrics, patroni_documents, status
from tests.rigs.api.members import (
    END,
    EPOCH,
    LOOPBACK,
    N1,
    N2,
    NOW,
    PRIMARY,
    STANDBY,
    SYSTEM_ID,
    node,
    primary,
    served,
    standby,
    with_register,
)

URL = f"http://{LOOPBACK}:8008/patroni"
"""Only displayed: no test here queries an agent."""


def own(document: dict[str, Any]) -> dict[str, Any]:
    return document.pop("pgregent")


def test_a_primary() -> None:
    document = patroni_documents.member(node(primary(), tags={"clonefrom": True, "nosync": False}))
    assert own(document) == {
        "version": __version__,
        "serving": True,
        "why": "all is well",
        "term": 3,
        "round": 2,
        "electing": False,
        "rules": ["ANY 1 (n2)"],
    }
    assert document == {
        "state": "running",
        "role": "primary",
        "xlog": {"location": END},
        "replication": [
            {
                "application_name": "n2",
                "state": "streaming",
                "sync_state": "quorum",
                "sync_priority": 1,
            },
            {"application_name": "pg_receivewal", "sync_state": "async", "sync_priority": 0},
        ],
        "timeline": 3,
        "dcs_last_seen": int(EPOCH - 0.5),
        "tags": {"clonefrom": True},
        "database_system_identifier": SYSTEM_ID,
        "patroni": {"version": "4.1.4", "scope": "demo", "name": "n1"},
    }


def test_a_standby() -> None:
    document = patroni_documents.member(node(standby(), mode="on"))
    own(document)
    assert document == {
        "state": "running",
        "role": "replica",
        "xlog": {
            "received_location": END - 256,
            "replayed_location": END - 512,
            "paused": False,
        },
        "replication_state": "streaming",
        "timeline": 3,
        "sync_standby": True,
        "dcs_last_seen": int(EPOCH - 0.5),
        "database_system_identifier": SYSTEM_ID,
        "patroni": {"version": "4.1.4", "scope": "demo", "name": "n2"},
    }
    assert patroni_documents.member(node(standby()))["quorum_standby"] is True


def test_a_member_that_knows_nothing() -> None:
    made = primary()
    made.postgres, made.dcs.read_at = Postgres(PgState.UNKNOWN), float("-inf")
    document = patroni_documents.member(node(with_register(made, electing=True)))
    assert (document["state"], document["cluster_unlocked"]) == ("unknown", True)
    assert document["dcs_last_seen"] == 0
    assert not {"xlog", "timeline", "replication"} & document.keys()


def test_a_primary_without_the_dcs() -> None:
    made = primary()
    made.dcs.reads = False
    assert patroni_documents.member(node(made))["failsafe_mode_is_active"] is True


def addressed() -> State:
    """n2, which knows where the agent of n1 is, and nothing of n3."""
    made = standby()
    made.peers["n3"].record = None
    first = made.peers["n1"].record
    assert first is not None
    made.peers["n1"].record = replace(first, api_url=URL)
    return made


def test_the_cluster() -> None:
    made = addressed()
    document = patroni_documents.cluster(node(made, mode="on", tags={"nosync": False}), {})
    assert document == {
        "scope": "demo",
        "members": [
            {
                "name": "n1",
                "role": "leader",
                "state": "running",
                "api_url": URL,
                "host": LOOPBACK,
                "port": 5432,
                "timeline": 3,
            },
            {
                "name": "n2",
                "role": "sync_standby",
                "state": "streaming",
                "api_url": "http://x/patroni",
                "host": LOOPBACK,
                "port": 5432,
                "timeline": 3,
                "pgregent_version": __version__,
                "receive_lsn": "0/5000000",
                "receive_lag": 256,
                "replay_lsn": "0/4FFFF00",
                "replay_lag": 512,
                "lsn": "0/5000000",
                "lag": 256,
            },
        ],
    }


async def test_failsafe_lists_the_api_urls() -> None:
    async with (
        served(node(addressed())) as port,
        aiohttp.ClientSession() as session,
        session.get(f"http://{LOOPBACK}:{port}/failsafe") as answer,
    ):
        assert answer.status == 200
        assert await answer.json() == {"n1": URL, "n2": "http://x/patroni"}


def test_the_cluster_in_an_election_has_no_leader() -> None:
    made = with_register(standby(), electing=True)
    made.peers["n1"].closed = True
    members = {m["name"]: m for m in patroni_documents.cluster(node(made), {})["members"]}
    assert [m["role"] for m in members.values()] == ["replica", "quorum_standby", "replica"]
    assert members["n1"]["state"] == "unknown"
    assert members["n3"]["state"] == "streaming"


def test_lag_in_the_cluster_is_unknown_without_the_primarys_record() -> None:
    made = standby()
    made.peers["n1"].record = None
    members = patroni_documents.cluster(node(made), {})["members"]
    assert [(m["lsn"], m["lag"]) for m in members] == [("0/5000000", "unknown")] * 2


def test_history() -> None:
    assert patroni_documents.history(node(primary())) == [
        [1, 0x3000060, "n2 was killed", "2023-11-14T21:56:40+00:00", "n1"]
    ]


def parse_metrics(text: str) -> dict[str, float]:
    found: dict[str, float] = {}
    for family in text_string_to_metric_families(text):
        assert family.documentation
        for sample in family.samples:
            assert sample.labels["scope"] == "demo"
            # This parser, unlike Prometheus, lets every counter's name end so.
            name = sample.name.removesuffix("_total")
            if subject := sample.labels.get("member") or sample.labels.get("kind"):
                name = f"{name} of {subject}"
            assert name not in found
            found[name] = sample.value
    return found


STARTED, REPLAYED = EPOCH - 600.5, EPOCH - 7.25


def test_timestamps_and_replication_connections() -> None:
    by_socket = Walsender(
        application_name="by socket", streaming=True, flush_lsn=END, user="backup"
    )
    senders = (
        Walsender(
            application_name=N2.label,
            streaming=True,
            flush_lsn=END,
            user="replicator",
            client_addr="10.0.0.2",
        ),
        by_socket,
    )
    made = node(primary(), server_version=lambda: 150004)
    made.state.postgres = replace(PRIMARY, started_at=STARTED, walsenders=senders)
    reported = patroni_documents.member(made)
    assert reported["postmaster_start_time"] == str(datetime.fromtimestamp(STARTED, UTC))
    assert [(r["usename"], r["client_addr"]) for r in reported["replication"]] == [
        ("replicator", "10.0.0.2"),
        ("backup", None),
    ]
    found = parse_metrics(metrics.render(made))
    assert found["patroni_postmaster_start_time"] == STARTED
    assert found["patroni_postgres_server_version"] == 150004
    assert found["patroni_postgres_in_archive_recovery"] == 0
    assert "patroni_xlog_replayed_timestamp" not in found

    restores = replace(STANDBY, streaming=False, has_restore_command=True, replayed_at=REPLAYED)
    behind = node(standby(postgres=restores))
    reported = patroni_documents.member(behind)
    assert reported["replication_state"] == "in archive recovery"
    assert reported["xlog"]["replayed_timestamp"] == str(datetime.fromtimestamp(REPLAYED, UTC))
    found = parse_metrics(metrics.render(behind))
    assert found["patroni_xlog_replayed_timestamp"] == REPLAYED
    assert found["patroni_postgres_in_archive_recovery"] == 1


def test_a_dead_member_is_forgotten_as_patroni_does() -> None:
    made = primary()
    silent = made.peers["n2"]
    silent.heard_at = silent.beat_changed_at = NOW - 31.0

    def names() -> list[str]:
        return [m["name"] for m in patroni_documents.cluster(node(made), {})["members"]]

    assert names() == ["n1", "n3"]
    forgotten = status.status(node(made), ProcessIds).forgotten
    assert forgotten == {"n2": "no heartbeat for 31 s; commits or a failover may need this member"}
    silent.beat_changed_at = NOW - 5.0
    assert names() == ["n1", "n2", "n3"], "it still writes to the DCS"
    silent.beat_changed_at, made.dcs.reads = NOW - 31.0, False
    assert names() == ["n1", "n2", "n3"], "nobody can tell"


def test_metrics_of_a_primary() -> None:
    text = metrics.render(node(primary()))
    assert 'patroni_version{scope="demo",name="n1"} 040104\n' in text
    assert "# TYPE patroni_xlog_location counter\n" in text
    found = parse_metrics(text)
    expected = {
        "patroni_postgres_running": 1,
        "patroni_primary": 1,
        "patroni_replica": 0,
        "patroni_xlog_location": END,
        "patroni_xlog_received_location": 0,
        "patroni_quorum_standby": 0,
        "patroni_postgres_timeline": 3,
        "patroni_postgres_state": 5,
        "patroni_cluster_unlocked": 0,
        "patroni_dcs_last_seen": int(EPOCH - 0.5),
        "patroni_failover_priority": 1,
        "pgregent_serving": 1,
        "pgregent_authority_seconds": 4.5,
        "pgregent_term": 3,
        "pgregent_round": 2,
        "pgregent_register_seq": 7,
        "pgregent_rules": 1,
        "pgregent_rule_k": 1,
        "pgregent_dcs_up": 1,
        "pgregent_info": 1,
    }
    assert expected.items() <= found.items()


def test_metrics_of_a_standby() -> None:
    found = parse_metrics(metrics.render(node(standby(), mode="on")))
    expected = {
        "patroni_primary": 0,
        "patroni_replica": 1,
        "patroni_sync_standby": 1,
        "patroni_quorum_standby": 0,
        "patroni_xlog_location": 0,
        "patroni_xlog_received_location": END - 256,
        "patroni_xlog_replayed_location": END - 512,
        "patroni_postgres_streaming": 1,
        "pgregent_serving": 0,
        "pgregent_authority_seconds": 0,
    }
    assert expected.items() <= found.items()


def test_a_lone_primary_has_an_unlimited_lease() -> None:
    made = with_register(primary(), sync_sets=(SyncSet(primary=N1, k=0, members=()),))
    found = parse_metrics(metrics.render(node(made)))
    assert found["pgregent_authority_seconds"] == float("inf")


def test_metrics_of_a_dead_primary() -> None:
    made = primary()
    made.postgres = Postgres(PgState.STOPPED)
    found = parse_metrics(metrics.render(node(made)))
    assert (found["patroni_primary"], found["patroni_postgres_state"]) == (0, 14)


async def test_documents_over_http() -> None:
    subject = node(primary())
    async with served(subject) as port, aiohttp.ClientSession() as session:
        for path, document in {
            "/patroni": patroni_documents.member(subject),
            "/primary": patroni_documents.member(subject),
            "/replica": patroni_documents.member(subject),
            "/history": patroni_documents.history(subject),
        }.items():
            async with session.get(f"http://{LOOPBACK}:{port}{path}") as answer:
                assert await answer.json() == document
        for asks, role in {"curl/8": "replica", "Patroni/4.1.5 Python/3.11": "primary"}.items():
            async with served(node(standby())) as other:
                url, agent = f"http://{LOOPBACK}:{other}/patroni", {"User-Agent": asks}
                async with session.get(url, headers=agent) as answer:
                    assert (await answer.json())["role"] == role
        async with session.get(f"http://{LOOPBACK}:{port}/metrics") as answer:
            assert answer.content_type == "text/plain"
            assert await answer.text() == metrics.render(subject)


def test_pending_restart() -> None:
    found = {"max_connections": ("100", "200")}
    subject = node(primary(), pending_restart=found)
    reported = {"max_connections": {"old_value": "100", "new_value": "200"}}
    assert patroni_documents.member(subject)["pending_restart"] is True
    assert patroni_documents.member(subject)["pending_restart_reason"] == reported
    of_n2 = {"pending_restart": True, "pending_restart_reason": {}}
    own, other, third = patroni_documents.cluster(subject, {"n2": of_n2})["members"]
    assert (own["name"], own["pending_restart_reason"]) == ("n1", reported)
    assert other | of_n2 == other
    assert "pending_restart" not in third
    assert parse_metrics(metrics.render(subject))["patroni_pending_restart"] == 1
    subject.pending_since = subject.state.process.started_at
    assert patroni_documents.member(subject)["pending_restart"]
    subject.state.process.started_at = 7.0
    assert "pending_restart" not in patroni_documents.member(subject), "it was started since"
    assert parse_metrics(metrics.render(node(primary())))["patroni_pending_restart"] == 0
    assert "pending_restart" not in patroni_documents.member(node(primary()))


def test_status_and_metrics_have_the_version() -> None:
    subject = node(standby())
    assert status.status(subject, ProcessIds).version == __version__
    info = f'pgregent_info{{scope="demo",name="n2",version="{__version__}"}} 1\n'
    assert info in metrics.render(subject)
