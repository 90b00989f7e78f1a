"""Tests that the previous release reads what today's code stores, so that an upgrade can be taken
back."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.utilities import state_files
from pgregent.core.codec import decode, encode
from pgregent.core.types.durable import Durable
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register
from pgregent.member.agent.state_file import StateFile
from tests.releases.stored.samples import ENUM_VALUES_MAX, STATE_FILES, kind_of, sample
from tests.releases.stored.values import assert_whole
from tests.rigs.releases import PREVIOUS, run_with, source_of

pytestmark = pytest.mark.needs("git")

KINDS = STATE_FILES | {
    "backup-tests.json": "BackupTests",
    "copy.json": "CloneInfo",
    "restore.prepared.json": "Prepared",
    "stalls.json": "StallRecord",
    "storage.json": "DataDisk",
    "upgrade.json": "DirectoryPlan",
}


@pytest.fixture(scope="module")
def old() -> Path:
    return source_of(PREVIOUS)


def read_by(old: Path, statements: str, given: bytes = b"") -> Any:
    """Return each field of `found`, which the statements set in the release `old`."""
    program = f"""
import json, pathlib, sys
sys.path.append({str(Path(__file__).parent)!r})
from samples import kind_of
from values import as_stored
{statements}
print(json.dumps(as_stored(found)))
"""
    return json.loads(run_with(old, program, given))


@pytest.mark.parametrize("kind", [Register, Record, Durable])
def test_it_reads_the_register_heartbeats_and_state(old: Path, kind: type) -> None:
    values = [sample(kind, number) for number in range(ENUM_VALUES_MAX)]
    statements = f"""
from pgregent.core.codec import decode
from {kind.__module__} import {kind.__name__} as kind
found = [decode(kind, line, "a sample") for line in sys.stdin.buffer]"""
    theirs = read_by(old, statements, b"\n".join(map(encode, values)))
    for found, value in zip(theirs, values, strict=True):
        assert_whole(found, value)


def test_it_keeps_the_fields_that_it_does_not_know_in_the_register(old: Path) -> None:
    register = sample(Register, 0)
    assert register.stored_handback and register.terms[0].stored_switchover_from
    program = """
import dataclasses, sys
from pgregent.core.codec import decode, encode
from pgregent.core.types.register import Register
register = decode(Register, sys.stdin.buffer.read(), "a sample")
print(encode(dataclasses.replace(register, seq=8)).decode())"""
    written = run_with(old, program, encode(register))
    assert decode(Register, written, "its register") == replace(register, seq=8)


def test_it_finds_the_newer_state(old: Path, tmp_path: Path) -> None:
    file, newer = StateFile(tmp_path), sample(Durable, 0)
    file.save(sample(Durable, 1))
    file.save(newer)
    statements = f"""
from pgregent.member.agent.state_file import StateFile
found = StateFile(pathlib.Path({str(tmp_path)!r})).load({newer.incarnation.name!r})"""
    assert_whole(read_by(old, statements), newer)


def test_it_reads_the_files_of_the_state_directory(old: Path, tmp_path: Path) -> None:
    ours = {file: sample(kind_of(file, name), 0) for file, name in KINDS.items()}
    for file, value in ours.items():
        state_files.save(tmp_path / file, value)
    statements = f"""
from pgregent.common.utilities.state_files import load
kinds = {{file: kind_of(file, name) for file, name in {KINDS!r}.items()}}
folder = pathlib.Path({str(tmp_path)!r})
found = {{file: load(folder / file, kind) for file, kind in kinds.items() if kind}}"""
    theirs = read_by(old, statements)
    new = {"second-sites.json", "subscription-check.json"}
    assert theirs.keys() == ours.keys() - new
    assert_whole(theirs, ours)
