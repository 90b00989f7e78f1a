"""Compares each format that pgregent reads with what PostgreSQL's own tools say."""

import re
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psycopg
import pytest

from pgregent.common.utilities.booleans import as_shown
from pgregent.common.utilities.postgresql_versions import MAJORS, Major, Since
from pgregent.common.utilities.wal_names import format_lsn, parse_lsn, segment_name
from pgregent.core.errors import Refused
from pgregent.member.server.archive import directory
from pgregent.member.server.storage.first_sight import _values_of_roles
from pgregent.operations.backups.repositories.stanza_backups import _with_system_id
from pgregent.postgres.datadir import slot_state
from pgregent.postgres.programs.installation import postgres_version
from pgregent.postgres.wal import control_file, layout
from pgregent.postgres.wal.intact_records import intact_record
from pgregent.postgres.wal.segments import segment_size
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.plain import PlainCluster, PlainServer

pytestmark = pytest.mark.every_version

SIZE = 4 << 20


@pytest.fixture(scope="module")
def server(bin_dir: Path) -> Iterator[PlainServer]:
    parameters = {"wal_level": "logical", "autovacuum": "off", "max_slot_wal_keep_size": "20MB"}
    parameters["wal_keep_size"] = "0"
    with PlainCluster(bin_dir, 1, parameters, segment_mb=SIZE >> 20) as cluster:
        yield cluster.servers[0]


def run(server: PlainServer, *statements: str) -> Any:
    """Return the first row of the last statement."""
    results = [execute(server.conninfo, statement) for statement in statements]
    return next(iter(results[-1]), None)


def major_of(server: PlainServer) -> Major:
    return MAJORS[postgres_version(server.bin_dir).major]


def test_the_control_file(server: PlainServer, tmp_path: Path) -> None:
    data = server.data_dir
    file = data / "global/pg_control"
    shown = control_file.controldata(server.bin_dir, data)
    query = "SELECT pg_control_version, system_identifier FROM pg_control_system()"
    assert run(server, query) == (major_of(server).control, control_file.read_system_id(file))
    assert segment_size(data) == shown.wal_segment_size == SIZE
    assert directory._system_id(str(data / "pg_wal/any"), None) == shown.system_identifier

    (copy := tmp_path / "global/pg_control").parent.mkdir()
    copy.write_bytes(_with_system_id(file.read_bytes(), 42) or b"")
    assert control_file.controldata(server.bin_dir, tmp_path).system_identifier == 42
    copy.write_bytes(struct.pack("=QI", 42, 9900) + file.read_bytes()[12:])
    with pytest.raises(Refused):
        segment_size(tmp_path)

    assert not control_file.is_shut_down(data)
    server.run("pg_ctl", "stop", "-D", str(data))
    assert control_file.is_shut_down(data)
    server.start()


def test_wal_pages_and_records(server: PlainServer) -> None:
    run(server, "SELECT pg_create_physical_replication_slot('kept', true)")
    [start] = run(server, "SELECT pg_switch_wal()", "SELECT pg_current_wal_insert_lsn()")
    run(server, "SELECT pg_logical_emit_message(true, '', repeat('x', 30000))", "CHECKPOINT")
    run(server, "SELECT pg_switch_wal()")
    shown = control_file.controldata(server.bin_dir, server.data_dir)
    name = segment_name(1, parse_lsn(start) // SIZE, SIZE)
    path = server.data_dir / "pg_wal" / name
    content = path.read_bytes()
    dump = subprocess.check_output([server.bin_dir / "pg_waldump", path], text=True)
    records = re.findall(r"/ *(\d+), tx: +\d+, lsn: (\S+), prev (\S+),", dump)
    assert len(records) >= 4 and struct.unpack_from("=H", content) == (major_of(server).wal_magic,)

    end = parse_lsn(records[0][1])
    for length, lsn, previous in records:
        assert layout.record_start(end, SIZE) == parse_lsn(lsn), format_lsn(end)
        record = intact_record(lambda at, count: content[at % SIZE :][:count], end, SIZE)
        assert len(record) == int(length)
        assert struct.unpack_from("=8xQ", record) == (parse_lsn(previous),)
        if parse_lsn(lsn) == shown.checkpoint_lsn:
            assert layout.CHECKPOINT_REDO.unpack_from(record) == (shown.redo_lsn,)
        end = layout.record_end(parse_lsn(lsn), len(record), SIZE)
    assert end > shown.checkpoint_lsn > parse_lsn(start)
    with path.open("rb") as file:
        assert layout.check_segment(file, name, shown.system_identifier).timeline == 1
        assert layout.used_length(file, SIZE) == end % SIZE


def test_a_slots_file(server: PlainServer) -> None:
    has_failover = postgres_version(server.bin_dir).major >= Since.FAILOVER_SLOTS
    flags = ", false, false, true" if has_failover else ""
    run(server, f"SELECT pg_create_logical_replication_slot('s', 'pgoutput'{flags})")
    query = "SELECT restart_lsn, confirmed_flush_lsn FROM pg_replication_slots WHERE plugin <> ''"
    restart, confirmed = map(parse_lsn, run(server, query))
    state = (server.data_dir / "pg_replslot/s/state").read_bytes()
    assert struct.unpack_from("=8xI", state) == (major_of(server).slot,)
    assert slot_state._with_checksum(state) == state
    assert slot_state.restart_lsn(state) == restart
    assert slot_state.usable_logical_slots(server.data_dir) == {"s": confirmed}
    if has_failover:
        assert (state[slot_state._SYNCED], state[slot_state._FAILOVER]) == (0, 1)
    with pytest.raises(Refused):
        slot_state.restart_lsn(slot_state._with_checksum(state[:8] + b"next" + state[12:]))

    run(server, "SELECT pg_logical_emit_message(true, '', repeat('x', 30000000))", "CHECKPOINT")
    status = "SELECT wal_status FROM pg_replication_slots WHERE slot_name = 's'"
    assert run(server, status) == ("lost",)
    assert slot_state.usable_logical_slots(server.data_dir) == {}


def test_a_setting_in_the_catalogs_file(server: PlainServer) -> None:
    run(server, "ALTER DATABASE postgres SET temp_tablespaces = pg_default", "CHECKPOINT")
    [path] = run(server, "SELECT pg_relation_filepath('pg_db_role_setting')")
    assert _values_of_roles(server.data_dir / path) == [b"pg_default"]


def test_booleans_are_read_as_the_server_reads_them(server: PlainServer) -> None:
    words = ("true", "FALSE", "Yes", "no", "ON", "off", "1", "0", "always", "10", "truest")
    for text in {word[:length] for word in words for length in range(1, len(word) + 1)}:
        try:
            (shown,) = run(server, f"SELECT set_config('enable_sort', '{text}', false)")
        except psycopg.errors.InvalidParameterValue:
            shown = text
        assert as_shown(text) == shown
