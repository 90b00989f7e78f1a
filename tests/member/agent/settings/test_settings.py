"""Tests what an agent makes of its configuration, for its core and for its server."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.utilities.atomic_files import Owner
from pgregent.core.errors import Refused
from pgregent.core.types.register import SyncSet
from pgregent.member.agent.settings import (
    build_server_config,
    build_settings,
    fallback_dynamic_config,
    load_custom_conf,
    make_dir,
    watchdog_error,
)
from pgregent.member.server.server_config import ServerConfig, UpstreamCluster
from pgregent.member.server.settings import LogicalSlotConfig
from pgregent.postgres.programs import installation
from tests.member.agent.parts import dynamic, file
from tests.rigs.api.members import N1, N2, REGISTER
from tests.rigs.postgresql.configs import config_with

NO_SLOTS = {"postgresql": {"use_slots": False}}
STRICT = {"synchronous_mode_strict": True}
SUPERUSER = {"username": "postgres", "password": "one"}
REPLICATOR = {"username": "replicator", "password": "two"}
METHODS = {
    "first": {"command": "true"},
    "second": {"command": "true", "keep_data": True, "no_leader": True},
}


@pytest.fixture(autouse=True)
def _as_postgresqls_user(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(installation, "service_owner", lambda: None)


def server_config(own: dict[str, Any], shared: dict[str, Any]) -> ServerConfig:
    config = file(**own)
    return build_server_config(config, dynamic(**shared), Path("/bin"), load_custom_conf(config))


def logins(**roles: dict[str, str]) -> dict[str, Any]:
    return {
        "postgresql": {
            "authentication": {"superuser": SUPERUSER, "replication": REPLICATOR, **roles}
        }
    }


def test_nothing_is_made_where_the_disk_is_not_mounted(tmp_path: Path) -> None:
    """The member would start as a new one, and its state on the disk would be hidden or
    outdated."""
    around = tmp_path / "15"
    with pytest.raises(Refused, match=f"^postgresql.data_dir: {around} ") as refused:
        make_dir(around / "main.pgregent")
    assert refused.value.code == "missing_directory"
    assert not around.exists()
    around.mkdir()
    for _ in range(2):
        make_dir(around / "main.pgregent")
    assert (around / "main.pgregent").stat().st_mode & 0o777 == 0o711


def test_a_directory_that_cannot_be_made_is_refused(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(Refused, match="could not create"):
        make_dir(tmp_path / "file")


@pytest.mark.parametrize(("count", "uses_slots"), [(1, False), (2, True)])
def test_standbys_that_are_counted_have_slots(count: int, uses_slots: bool) -> None:
    """Else one that connects again counts as two until its old walsender ends."""
    assert (
        server_config({}, {"synchronous_node_count": count, **NO_SLOTS}).slots.use_slots
        is uses_slots
    )


@pytest.mark.parametrize(
    ("own", "shared", "expected"),
    [
        ({}, {}, {"use_slots": True, "is_synchronous": False, "upstream_cluster": None}),
        ({}, {}, {"watchdog": None, "post_bootstrap": (), "initdb_auth": {}, "user": None}),
        ({}, {"synchronous_mode": "quorum"}, {"is_synchronous": True}),
        ({}, {"primary_start_timeout": 0}, {"start_timeout": 5}),
        ({}, {"primary_start_timeout": 60}, {"start_timeout": 60}),
        ({"bootstrap": {"post_bootstrap": "/s 'a b'"}}, {}, {"post_bootstrap": ("/s", "a b")}),
        ({"watchdog": {"mode": "required", "device": "/w"}}, {}, {"watchdog": Path("/w")}),
        (
            {},
            {"slots": {"p": {"type": "physical"}, "l": {"database": "d", "plugin": "o"}}},
            {
                "physical_slots": {"p"},
                "logical_slots": {"l": LogicalSlotConfig(database="d", plugin="o")},
            },
        ),
        (
            {},
            {"standby_cluster": {"host": "far", "port": 1, "primary_slot_name": "s"}},
            {"upstream_cluster": UpstreamCluster(host="far", port="1", slot="s")},
        ),
        (
            {},
            {"standby_cluster": {"restore_command": "true", "port": 1}},
            {"upstream_cluster": UpstreamCluster(host="", port="1", slot="")},
        ),
    ],
)
def test_what_the_server_gets(
    own: dict[str, Any], shared: dict[str, Any], expected: dict[str, object]
) -> None:
    config = server_config(own, shared)
    assert config_with(config, **expected) == config


@pytest.mark.parametrize(
    ("roles", "user"),
    [
        ({}, "postgres"),
        ({"superuser": {"username": "postgres"}}, "replicator"),
        ({"rewind": {"username": "rewinder", "password": "three"}}, "rewinder"),
    ],
)
def test_a_rewind_uses_a_role_that_can_log_in_from_another_host(
    roles: dict[str, dict[str, str]], user: str
) -> None:
    rewind = server_config(logins(**roles), {}).rewind
    assert rewind is not None and rewind.user == user


def test_the_server_gets_the_operators_file_and_initdbs_lines(tmp_path: Path) -> None:
    (custom := tmp_path / "custom.conf").write_text("work_mem = 7MB\n")
    own = {"postgresql": {"custom_conf": str(custom)}, "bootstrap": {"initdb": [{"auth": "md5"}]}}
    config = server_config(own, {})
    assert b"7MB" in (config.custom_conf or b"") and config.bootstrap.initdb_auth["local"] == "md5"


def test_root_runs_the_server_as_its_user(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(installation, "service_owner", lambda: Owner(uid=65534, gid=65534))
    assert server_config({}, {}).user == "nobody"


@pytest.mark.parametrize(
    ("own", "shared", "expected"),
    [
        ({}, {}, {"site": "", "failback_member": "", "failback_site": "", "replicate_from": ""}),
        ({}, {}, {"nofailover": False, "pre_promote": (), "before_stop": ()}),
        ({}, {"synchronous_mode": True, **STRICT}, {"minimum_k": 1}),
        ({}, {"synchronous_mode": False, **STRICT}, {"minimum_k": 0}),
        ({}, {"synchronous_mode": True}, {"minimum_k": 0}),
        ({}, {"primary_start_timeout": 0}, {"primary_start_timeout": 5}),
        ({}, {"failback": {"member": "n2"}}, {"failback_member": "n2"}),
        ({"site": "east"}, {"failback": {"site": "a"}}, {"site": "east", "failback_site": "a"}),
        ({"tags": {"nofailover": True}}, {}, {"nofailover": True}),
        ({"tags": {"sync_priority": 7}}, {"synchronous_mode": True}, {"sync_priority": 7}),
        ({"tags": {"sync_priority": 7}}, {"synchronous_mode": "quorum"}, {"sync_priority": 1}),
        ({"tags": {"replicatefrom": "n2"}}, {}, {"replicate_from": "n2"}),
        ({"tags": {"replicatefrom": "n2", "nostream": True}}, {}, {"replicate_from": ""}),
        (
            {"postgresql": {"pre_promote": "/a b", "before_stop": "/c"}},
            {},
            {"pre_promote": ("/a", "b"), "before_stop": ("/c",)},
        ),
        (
            {"postgresql": {"create_replica_methods": ["first", "second"], **METHODS}},
            {},
            {"repairs_in_place": False, "can_restore_without_primary": True},
        ),
        ({}, {}, {"repairs_in_place": False, "can_restore_without_primary": False}),
    ],
)
def test_what_the_core_gets(
    own: dict[str, Any], shared: dict[str, Any], expected: dict[str, object]
) -> None:
    settings = build_settings(file(**own), dynamic(**shared))
    assert {name: getattr(settings, name) for name in expected} == expected


@pytest.mark.parametrize(
    ("mode", "device", "is_unfit"),
    [("required", "missing", True), ("required", "present", False), ("off", "missing", False)],
)
def test_a_member_without_its_required_watchdog_is_never_promoted(
    tmp_path: Path, mode: str, device: str, is_unfit: bool
) -> None:
    (tmp_path / "present").touch()
    config = file(watchdog={"mode": mode, "device": str(tmp_path / device)})
    assert build_settings(config, dynamic()).nofailover is is_unfit
    assert ("does not exist" in watchdog_error(config)) is is_unfit


@pytest.mark.parametrize(
    ("newest", "mode"),
    [
        (None, "quorum"),
        (REGISTER.sync_set, "quorum"),
        (SyncSet(primary=N1, k=0, members=(), strict=True), "quorum"),
        (SyncSet(primary=N1, k=0, members=()), "off"),
    ],
)
def test_a_cluster_that_has_lost_its_configuration_keeps_its_mode(
    newest: SyncSet | None, mode: str
) -> None:
    older = SyncSet(primary=N1, k=0, members=(N2,))
    register = newest and replace(REGISTER, sync_sets=(older, newest))
    assert fallback_dynamic_config(file(), register).synchronous_mode == mode
