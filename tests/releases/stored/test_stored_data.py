"""Tests that today's readers open everything that each release has stored. Many readers take a file
that they cannot read for a missing one, so each stored value is looked for in their results."""

import asyncio
import dataclasses
import json
import re
import sqlite3
import time
from collections.abc import Callable
from contextlib import closing
from fnmatch import fnmatchcase
from functools import cache, partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import yaml

from pgregent import __version__
from pgregent.common.adapters.dcs.etcd import servers
from pgregent.common.adapters.dcs.local import LocalDcs
from pgregent.common.utilities import state_files
from pgregent.core.codec import Keys, decode
from pgregent.core.operations import promotion
from pgregent.core.storage.parts import Marker
from pgregent.core.types.durable import Durable
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register
from pgregent.core.types.replacement import Replacement
from pgregent.entry.gate.state_file import read_memory
from pgregent.member.agent import dynamic_config, event_log, saved_key
from pgregent.member.agent.patroni_keys import failover_request
from pgregent.member.agent.settings import build_server_config
from pgregent.member.agent.state_file import StateFile
from pgregent.member.config.dynamic import document
from pgregent.member.config.load import load, parse_stored
from pgregent.member.server.archive import admission, saved_state
from pgregent.member.server.conf import access_files, manual_edits, saved_passwords
from pgregent.member.server.datadir import buffercache, clone, dynamic_copy, roles, swap
from pgregent.member.server.datadir.repair import directory as repair
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.member.server.saved import incidents, slot_files
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.slots import disk_room, slot_owners
from pgregent.member.server.storage import inspection, markers, suspects
from pgregent.member.stalls import recorder
from pgregent.member.warmup.cache import block_map
from pgregent.operations.backups import results
from pgregent.operations.backups.decisions.ownership import Archive
from pgregent.operations.backups.ownership.cluster_keys import ClusterKeys
from pgregent.operations.backups.repositories import owner_records
from pgregent.operations.backups.restore import workspace
from pgregent.operations.client.cluster_dir import open_cluster, save_cluster
from pgregent.operations.standby_cluster import isolation
from pgregent.operations.standby_cluster.decisions.rehearsal import Participation
from pgregent.operations.standby_cluster.replacement import notices
from pgregent.operations.upgrade.steps import directories
from pgregent.postgres.conf import auto_conf
from pgregent.postgres.formats import conf_format
from pgregent.postgres.pgbackrest import mounts
from pgregent.postgres.pgbackrest.output import parse_info
from pgregent.setup.conversion import own_files
from pgregent.setup.hosts import (
    authority,
    cluster_file,
    existing_server,
    second_site,
    upstream_keys,
)
from pgregent.setup.hosts.services import Manifest
from tests.releases.stored.fixtures import FIXTURES, Fixture
from tests.releases.stored.values import assert_whole
from tests.rigs.postgresql.configs import config_with

NOT_READ = {
    "state/*.lock": "the next process that takes the lock overwrites it",
    "state/*.pgpass": "it is written again from the configuration before each use",
    "state/initdb.pw": "it is written again from the configuration before each use",
    "state/*.log": "a program's output, for people",
    "state/*.out": "a program's output, for people",
    "state/log.jsonl": "the agent's log, for people",
    "state/lost-statistics.json": "only releases up to 0.7 analyzed tables after a promotion",
    "state/postmaster.pid": "PostgreSQL's format, which is only compared with its own file",
    "state/upgrade.bundle": "only the agent that has written or downloaded it reads it",
    "data/pgregent.fetched": "only the recovery that has written it reads it",
    "data/pgregent.missed": "only the recovery that has written it reads it",
    "data/pgregent.planned": "only the recovery that has written it reads it",
}
"""The files whose content no later agent depends on, with the reason."""
READ_WITH = {
    "samples/disk/*": "samples/disk/*",
    "state/watcher.key": "state/cluster.key",
    "samples/watcher.key": "samples/cluster.key",
    "hosts/.second-sites": "second-site/cluster.yml",
}
"""The other files that a file's reader needs."""
DCS_PATH = "/service/pgregent"


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Stored:
    """One file of a fixture. `path` is its place in a member that has `config`."""

    fixture: Fixture
    name: str
    path: Path
    config: ServerConfig

    @property
    def content(self) -> bytes:
        return self.path.read_bytes()

    @property
    def json(self) -> Any:
        return json.loads(self.content)


@cache
def config_of(release: str) -> ServerConfig:
    text = FIXTURES[release].files["up/agent.yml"].decode()
    agent = load(None, {"PGREGENT_CONFIGURATION": text}).config
    return build_server_config(agent, agent.bootstrap.dcs, Path("/no/programs"), None)


def unpack(fixture: Fixture, name: str, place: Path) -> Stored:
    """Give a member in `place` one file of the fixture, and those of `READ_WITH`."""
    config = dataclasses.replace(config_of(fixture.release), data_dir=place / "data", owner=None)
    folders = {"state": config.state_dir, "data": config.data_dir, "closed": config.data_dir}
    folders["samples"] = config.data_dir if "/global/" in name else config.state_dir
    needed = (others for pattern, others in READ_WITH.items() if fnmatchcase(name, pattern))
    neighbours = (one for others in needed for one in fixture.files if fnmatchcase(one, others))
    for one in (*neighbours, name):
        folder, _, rest = one.partition("/")
        path = folders.get(folder, place / folder) / rest
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(fixture.files[one])
    config.data_dir.mkdir(exist_ok=True)
    (config.data_dir / "PG_VERSION").write_text("15\n")
    return Stored(fixture=fixture, name=name, path=path, config=config)


# --- the readers ---------------------------------------------------------------------------------

Check = Callable[[Stored], None]


def json_of(read: Callable[[ServerConfig], object]) -> Check:
    return lambda file: assert_whole(file.json, read(file.config))


def state_file(name: str, kind: type) -> Check:
    """For a file whose reader first looks at other files, or is part of a longer task."""
    return json_of(lambda config: state_files.load(config.state_dir / name, kind))


def has_name(name: str) -> Check:
    """For a file that is empty, or that has only a name."""
    return lambda file: assert_whole(file.path.name, name)


def encoded(kind: type) -> Check:
    def check(file: Stored) -> None:
        for text in file.content.splitlines() if "samples/" in file.name else [file.content]:
            assert_whole(json.loads(text), decode(kind, text, file.name))

    return check


def check_promoted_register(file: Stored) -> None:
    encoded(Register)(file)
    found = promotion._promotion_of(register := decode(Register, file.content, file.name))
    assert found is not None
    assert (found.system_id, found.parent, found.term) == (register.system_id, 1, register.term)


def check_state(file: Stored) -> None:
    stored = json.loads(file.content.partition(b"\n")[2])
    assert_whole(stored, StateFile(file.config.state_dir).load("n1"))


def check_dynamic_config(file: Stored) -> None:
    found = parse_stored(file.content.decode(), file.name)
    assert not found.warnings
    assert_whole(file.json, json.loads(document(found.dcs)))


def check_dynamic_copy(file: Stored) -> None:
    assert file.path.name in (dynamic_config.COPY_FILE, dynamic_copy.COPY_FILE)
    check_dynamic_config(file)


def check_scheduled_switchover(file: Stored) -> None:
    found = failover_request.scheduled_switchover(file.content)
    assert found is not None
    assert_whole(file.json, json.loads(failover_request.serialize(found)))


async def read_dcs(file: Stored) -> tuple[dict[str, bytes], tuple[str, object]]:
    """Return the keys of the fixture's SQLite file, and the cluster's identity and claim."""
    path = file.config.data_dir / "dcs.sqlite"
    with closing(sqlite3.connect(path)) as database, database:
        database.executescript(file.fixture.files["up/dcs.sql"].decode())
        rows = dcs_keys(file.fixture).items()
        database.executemany("INSERT INTO entries (key, value) VALUES (?, ?)", rows)
    dcs = await LocalDcs.open(path)
    try:
        found = {key: entry.value for key, entry in (await dcs.read(DCS_PATH)).items()}
        return found, await ClusterKeys(dcs=dcs, namespace="/service", scope="pgregent").fetch()
    finally:
        await dcs.close()


def dcs_keys(fixture: Fixture) -> dict[str, bytes]:
    files = fixture.files.items()
    return {DCS_PATH + name[3:]: content for name, content in files if name.startswith("dcs/")}


def check_local_dcs(file: Stored) -> None:
    found, _ = asyncio.run(read_dcs(file))
    assert found == dcs_keys(file.fixture)
    keys = Keys(f"{DCS_PATH}/pgregent")
    assert keys.register in found and any(key.startswith(keys.member("")) for key in found)


def check_identity(file: Stored) -> None:
    _, (identity, _) = asyncio.run(read_dcs(file))
    assert identity.encode() == file.content


def check_claim(file: Stored) -> None:
    _, (_, claim) = asyncio.run(read_dcs(file))
    assert_whole(file.json, claim)


def check_cluster_json(file: Stored) -> None:
    before, found = file.json, open_cluster(file.path.parent)
    file.path.unlink()
    save_cluster(found)
    assert file.json == before


def check_agent_file(file: Stored) -> None:
    """An unknown or ignored key would be an error or a warning."""
    assert not load(file.path, {}).warnings


def check_cluster_file(file: Stored) -> None:
    assert_whole(yaml.safe_load(file.content), cluster_file.read(file.path.parent))


def check_second_sites(file: Stored) -> None:
    [(directory, _)] = second_site._second_sites(file.path.parent)
    assert directory.name == "second-site"


def keys_of_agent_file(text: str) -> Any:
    """Return the keys of an agent.yml that an agent accepts without a warning."""
    assert not load(None, {"PGREGENT_CONFIGURATION": text}).warnings
    return yaml.safe_load(text)


def check_existing_server(file: Stored) -> None:
    agent = file.fixture.files["converted/agent.yml"].decode()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(existing_server, "RECORD", file.path)
        text = existing_server.with_keys(agent, existing_server.recorded_keys())
    assert_whole(file.json, keys_of_agent_file(text))


def check_upstream_keys(file: Stored) -> None:
    agent = file.fixture.files["second-site/agent.yml"].decode()
    host = Manifest.parse(file.fixture.files["second-site/host.json"].decode(), file.path)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(upstream_keys, "RECORD", file.path)
        found = keys_of_agent_file(upstream_keys.with_keys(agent, host, None))
    stored = file.json
    assert set(stored.pop("pg_hba")) <= set(found["postgresql"]["pg_hba"])
    assert_whole(stored, found)


def check_altered_settings(file: Stored) -> None:
    """The end of a rehearsal must put the lines back into postgresql.auto.conf."""
    stored, config = file.content, file.config
    auto_conf.keep_aside(config.data_dir, None, config.state_dir / isolation._ALTERED_FILE, ())
    assert (config.data_dir / conf_format.AUTO_CONF).read_bytes() == stored


def check_managed_slots(file: Stored) -> None:
    stored = set(file.json)
    assert slot_owners.record_managed(file.config, managed=set(), existing=stored) == stored


def check_gate(file: Stored) -> None:
    stored = file.json
    given = tuple(stored.pop("given", ["http://127.0.0.1:8008"]))
    found = read_memory(file.content, file.name, given)
    assert_whole(stored.pop("memory", {}), found)
    assert_whole(stored, found.clusters[0].report)
    assert found.is_following and found.clusters[0].given


def check_events(file: Stored) -> None:
    found = event_log.EventLog(file.config.state_dir / event_log.FILE, "n1", time.time).recent()
    assert list(found) == list(map(json.loads, file.content.splitlines()))


def check_incidents(file: Stored) -> None:
    assert_whole(file.json, incidents.read(file.config.state_dir))


def check_backup_tests(file: Stored) -> None:
    assert_whole(file.json, results.load_tests(file.config, file.json["last"]["system_id"]))


def check_key(file: Stored) -> None:
    keys = saved_key.load_keys(file.config.state_dir)
    assert keys is not None and keys.member == file.content


def check_watcher_key(file: Stored) -> None:
    keys = saved_key.load_keys(file.config.state_dir)
    assert keys is not None and not keys.is_weak
    assert keys.member + keys.watcher == file.content


def check_created_slots(file: Stored) -> None:
    assert slot_files.read_created(file.config) == set(file.content.decode().splitlines())


def check_cached_blocks(file: Stored) -> None:
    with (file.config.state_dir / block_map.FILE).open("rb") as content:
        *_, last = block_map.records(content)
    assert last.offset + last.length == len(file.content)


def check_conf(file: Stored) -> None:
    """The agent must recognize its own file, or it would keep that as the operator's."""
    assert conf_format.is_written_by_agent(file.path)
    assert not manual_edits.is_edited(file.path)


def check_closed_hba(file: Stored) -> None:
    """A member that was stopped while it was closed must admit clients again, also if no lines are
    configured, so that the file counts as the operator's."""
    assert re.search(rb'(?m)^host all "postgres" ', file.content)
    access_files.write_hba(config_with(file.config, pg_hba=()), open_to_clients=True)
    assert re.search(rb"(?m)^host +all +all .*(scram-sha-256|md5)$", file.content)
    assert b"reject" not in file.content and b'"postgres"' not in file.content


def check_marker(file: Stored) -> None:
    parts = json.loads(file.fixture.files[f"samples/{markers.LIST_FILE}"])
    known = markers.KnownPart(**parts["pg_wal"])
    assert file.path.name in markers.files_of(known)
    assert markers.check(known, str(file.path.parent)) is Marker.CURRENT


def check_archive_owner(file: Stored) -> None:
    system_id = file.json["system_id"]
    (file.path.parent / system_id).symlink_to(".")
    assert_whole(file.json, owner_records.read_directory(file.path.parent, system_id).record)


def read_repository(file: Stored) -> Archive:
    """Read the stanza from what pgBackRest has said of it, and from the repository's files."""

    async def read_file(repository: int, path: str, *, timeout: float) -> bytes | None:
        return file.fixture.files.get(f"repository/{path.removeprefix('pgregent/')}")

    [stanza] = parse_info(file.fixture.files["repository/info.json"])
    call: Any = SimpleNamespace(read_file=read_file)
    return asyncio.run(owner_records._read_stanza(call, stanza, stanza.repositories[0]))


def check_annotations(file: Stored) -> None:
    found = read_repository(file)
    newest = [backup for backup in file.json[0]["backup"] if backup["type"] == "full"][-1]
    assert found.place == newest["label"]
    for annotation in newest.get("annotation", {}).values():
        assert_whole(json.loads(annotation), found.record)


READERS: dict[str, Check] = {
    "dcs/pgregent/register": encoded(Register),
    "dcs/pgregent/members/*": encoded(Record),
    "promoted/register": check_promoted_register,
    "dcs/config": check_dynamic_config,
    "dcs/failover": check_scheduled_switchover,
    "dcs/pgregent-identity": check_identity,
    "dcs/pgregent-archive": check_claim,
    "samples/register.jsonl": encoded(Register),
    "samples/record.jsonl": encoded(Record),
    "samples/durable.jsonl": encoded(Durable),
    "state/state.?.json": check_state,
    "state/aside.kept": has_name(swap.KEPT),
    "state/backup-begun-repo1.json": state_file("backup-begun-repo1.json", str),
    "state/backup-tests.json": check_backup_tests,
    "state/bin_dir.json": json_of(lambda config: upgraded_bin_dir.read(config.data_dir)),
    "state/cached-blocks": check_cached_blocks,
    "state/copy.begun": has_name(clone.STARTED_FILE),
    "state/copy.json": state_file(clone.INFO_FILE, clone.CloneInfo),
    "state/events.jsonl": check_events,
    "state/passwords.json": json_of(saved_passwords._read),
    "state/restore.places": has_name(workspace.PLACES_FILE),
    "state/restore.prepared.json": state_file(workspace.PREPARED_FILE, workspace.Prepared),
    "state/slots": check_created_slots,
    "state/stalls.json": json_of(lambda config: recorder._load(config.state_dir)),
    "state/stanza-directories.json": json_of(mounts.seen_directories),
    "state/storage.json": state_file(inspection.STATE_FILE, inspection.DataDisk),
    "state/upgrade.json": json_of(directories.read_plan),
    "state/upgrade.moved": json_of(directories._moved),
    "samples/existing-server.json": check_existing_server,
    "samples/upstream.json": check_upstream_keys,
    "*/alter-system.rehearsal.conf": check_altered_settings,
    "*/archive-admission.json": json_of(lambda config: admission.load_admission(config.state_dir)),
    "*/archiving.json": json_of(lambda config: saved_state.read(config.state_dir)),
    "*/cluster.key": check_key,
    "*/disconnected-consumers.json": json_of(slot_files.read_disconnections),
    "*/dropped-slot-copies.json": state_file(disk_room.FILE, dict[str, int]),
    "*/dynamic.json": check_dynamic_copy,
    "*/etcd-servers.json": state_file(servers.FILE, servers.Learned),
    "*/incidents.json": check_incidents,
    "*/logical-slots.json": json_of(slot_files.read_tracked),
    "*/managed-slots.json": check_managed_slots,
    "*/plain-server.json": json_of(lambda config: own_files.load(config.state_dir)),
    "*/promotion.json": json_of(slot_files.read_promotion),
    "*/rehearsal.json": state_file(isolation.FILE, Participation),
    "*/repair.json": json_of(repair.read_record),
    "*/replacement.json": state_file(notices.FILE, Replacement),
    "*/suspect-tablespaces.json": json_of(partial(suspects.find, is_first_sight=False)),
    "*/watcher.key": check_watcher_key,
    "*/global/pgsql_tmp.pgregent-disks.json": json_of(markers.read_list),
    "samples/disk/*": check_marker,
    "data/*.conf": check_conf,
    "data/pgregent.dynamic.json": check_dynamic_copy,
    "data/pg_buffercache.due": has_name(buffercache._DUE),
    "data/roles.due": has_name(roles._DUE),
    "closed/pg_hba.conf": check_closed_hba,
    "*/pgregent-owner.json": check_archive_owner,
    "repository/info.json": check_annotations,
    "repository/main.json": lambda file: assert_whole(file.json, read_repository(file).record),
    "gate/gate.json": check_gate,
    "up/cluster.json": check_cluster_json,
    "up/dcs.sql": check_local_dcs,
    "*/agent.yml": check_agent_file,
    "*/cluster.yml": check_cluster_file,
    "hosts/.second-sites": check_second_sites,
    "*/host.json": lambda f: assert_whole(f.json, Manifest.parse(f.path.read_text(), f.path)),
    "hosts/.ca-change.json": lambda f: assert_whole(f.json, authority._read_change(f.path.parent)),
}
"""For each pattern of names, the check that today's code reads such a file whole."""


# --- the tests -----------------------------------------------------------------------------------

FILES = [
    (release, name)
    for release, fixture in FIXTURES.items()
    for name in fixture.files
    if not any(fnmatchcase(name, pattern) for pattern in NOT_READ)
]


@pytest.mark.parametrize(("release", "name"), FILES)
def test_a_stored_file_opens_whole(release: str, name: str, tmp_path: Path) -> None:
    checks = [check for pattern, check in READERS.items() if fnmatchcase(name, pattern)]
    assert len(checks) == 1, "add the file to either READERS or NOT_READ"
    checks[0](unpack(FIXTURES[release], name, tmp_path))


def test_each_reader_has_a_stored_file() -> None:
    names = {name for fixture in FIXTURES.values() for name in fixture.files}
    unused = [p for p in (*READERS, *NOT_READ) if not any(fnmatchcase(n, p) for n in names)]
    assert not unused


def test_each_release_has_a_fixture() -> None:
    changelog = (Path(__file__).parents[3] / "CHANGELOG.md").read_text()
    assert {__version__, *re.findall(r"(?m)^## ([\d.]+)", changelog)} <= FIXTURES.keys()


@pytest.mark.parametrize("release", FIXTURES)
def test_a_cluster_keeps_the_names_of_its_slots(release: str, tmp_path: Path) -> None:
    file = unpack(FIXTURES[release], "dcs/pgregent/register", tmp_path)
    register = decode(Register, file.content, file.name)
    config = dataclasses.replace(file.config, plain_slots=register.plain_slots)
    assert config.slot_of("pg-1") == ("pg_1_885d3f5f" if release == "0.1.0-early" else "pg_1")
