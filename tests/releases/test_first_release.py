"""Tests that the current code and the first release can read what the other writes. Members of both
releases run side by side during an upgrade."""

import dataclasses
import inspect
import json
import shutil
import types
import typing
from collections.abc import Iterator, Mapping
from enum import Enum
from pathlib import Path
from typing import Any, cast

import pytest

from pgregent.agent.state_file import StateFile
from pgregent.config.dynamic import document
from pgregent.config.load import parse_dynamic, parse_stored
from pgregent.core.codec import decode, encode, plain
from pgregent.core.types.durable import Durable, Stage
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register, SyncSet
from pgregent.up.cluster_dir import ClusterDir, Node, Server, open_cluster, save_cluster
from tests.rigs.releases import FIRST, run_with, source_of

FORMAT_1 = Path(__file__).parent / "format1"
"""Written by e2f6530; the state file without its padding."""
N1, N2, N3 = (
    Incarnation(name="n1", id="0b86b6bf.1"),
    Incarnation(name="n2", id="be92970b"),
    Incarnation(name="n3", id="06a061e7.1"),
)


# --- its files open ------------------------------------------------------------------------------


def round_trips(found: object, content: bytes) -> bool:
    """True if encoding reproduces the old content, possibly with more fields."""
    now = json.loads(encode(found))
    return now == now | json.loads(content)


def test_an_old_register_is_read() -> None:
    content = (FORMAT_1 / "register.json").read_bytes()
    found = decode(Register, content, "the file")
    assert (found.seq, found.term, found.primary) == (6, 1, N2)
    assert found.sync_sets == (SyncSet(primary=N2, k=1, members=(N1, N3)),)
    assert round_trips(found, content)


def test_an_old_member_key_is_read() -> None:
    content = (FORMAT_1 / "member.json").read_bytes()
    found = decode(Record, content, "the file")
    assert (found.incarnation, found.port, found.heard.keys()) == (N1, 28127, {"n2", "n3"})
    assert found.register is not None
    assert round_trips(found, content)


def test_an_old_state_file_is_read(tmp_path: Path) -> None:
    shutil.copy(FORMAT_1 / "state.0.json", tmp_path)
    found = StateFile(tmp_path).load("n1")
    assert (found.incarnation, found.stage, found.beats) == (N1, Stage.NONE, 1801906593548)
    assert found.register is not None
    assert found.register.seq == 3


def test_an_old_dynamic_configuration_is_read() -> None:
    found = parse_stored((FORMAT_1 / "config.json").read_text(), "the file")
    assert (found.dcs.synchronous_mode, found.warnings) == ("quorum", ())
    assert found.dcs.postgresql.parameters["wal_keep_size"] == "128MB"


def test_an_old_cluster_json_is_read(tmp_path: Path) -> None:
    shutil.copy(FORMAT_1 / "cluster.json", tmp_path)
    found = open_cluster(tmp_path)
    assert [node.name for node in found.nodes] == ["n1", "n2", "n3"]
    save_cluster(found)
    before = json.loads((FORMAT_1 / "cluster.json").read_text())
    assert json.loads((tmp_path / "cluster.json").read_text()) == before


# --- it reads what is written now ----------------------------------------------------------------


@pytest.fixture(scope="module")
def old(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return source_of(FIRST, tmp_path_factory.mktemp("release"))


def sample(kind: Any, number: int) -> Any:
    """A value that is no default, with something in each field; the numbers from 0 on go through
    all values of the enums."""
    if dataclasses.is_dataclass(kind):
        hints = typing.get_type_hints(kind)
        names = [f.name for f in dataclasses.fields(kind) if f.name != "others"]
        return cast(type, kind)(**{name: sample(hints[name], number) for name in names})
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin in (types.UnionType, typing.Union):
        return sample(next(a for a in arguments if a is not type(None)), number)
    if origin is tuple:
        return (sample(arguments[0], number),)
    if origin is not None and issubclass(origin, Mapping):
        return {"key": sample(arguments[1], number)}
    if issubclass(kind, Enum):
        values = list(kind)
        return values[number % len(values)]
    return {bool: number % 2 == 0, int: 7 + number, float: 7.5 + number, str: f"text {number}"}[
        kind
    ]


_READ = """
import dataclasses, json, sys
from pgregent.agent import codec
from pgregent.core import types
known = {
    name: [f.name for f in dataclasses.fields(kind)]
    for name, kind in vars(types).items()
    if dataclasses.is_dataclass(kind)
}
read = [
    codec.plain(codec.decode(getattr(types, name), text.encode(), name))
    for name, text in json.load(sys.stdin)
]
json.dump({"known": known, "read": read}, sys.stdout)
"""

OLD_CLASS_NAMES = {"SyncSet": "Rule"}


def misread(value: Any, theirs: Any, known: Mapping[str, list[str]], at: str) -> Iterator[str]:
    """Yield the fields that an older release knows, but read differently."""
    if dataclasses.is_dataclass(value):
        name = type(value).__name__
        fields = {f.metadata.get("key", f.name): f for f in dataclasses.fields(value)}
        for key in known[OLD_CLASS_NAMES.get(name, name)]:
            ours = getattr(value, fields[key].name)
            if key in theirs or ours != fields[key].default:
                yield from misread(ours, theirs.get(key), known, f"{at}.{key}")
    elif isinstance(value, tuple) and isinstance(theirs, list) and len(value) == len(theirs):
        for ours, item in zip(value, theirs, strict=True):
            yield from misread(ours, item, known, at)
    elif plain(value) != theirs:
        yield f"{at}: {value!r} is {theirs!r} to it"


@pytest.mark.parametrize("kind", [Register, Record, Durable])
@pytest.mark.needs("git")
def test_the_first_release_reads_records_registers_and_state(old: Path, kind: type) -> None:
    values = [sample(kind, number) for number in range(12)]
    given = json.dumps([(kind.__name__, encode(value).decode()) for value in values])
    output = json.loads(run_with(old, _READ, given.encode()))
    for value, theirs in zip(values, output["read"], strict=True):
        assert not list(misread(value, theirs, output["known"], kind.__name__))


@pytest.mark.needs("git")
def test_a_register_from_the_first_release_is_the_same_register(old: Path) -> None:
    """Otherwise a current member would conclude that the DCS has lost data."""
    register: Register = sample(Register, 1)
    given = json.dumps([("Register", encode(register).decode())])
    (theirs,) = json.loads(run_with(old, _READ, given.encode()))["read"]
    again = decode(Register, json.dumps({"v": 1, **theirs}).encode(), "its record")
    assert again.is_copy_of(register)


@pytest.mark.needs("git")
def test_the_first_release_reads_the_state_file(old: Path, tmp_path: Path) -> None:
    StateFile(tmp_path).save(sample(Durable, 0))
    program = (
        "from pathlib import Path; from pgregent.agent.store import Store;"
        f"print(Store(Path({str(tmp_path)!r})).load('text 0').incarnation.id)"
    )
    assert run_with(old, program) == b"text 0\n"


GIVEN = """{
    "ttl": 20, "loop_wait": 5, "retry_timeout": 5, "maximum_lag_on_failover": 5,
    "synchronous_mode": true, "synchronous_mode_strict": true, "synchronous_node_count": 2,
    "master_start_timeout": 5, "master_stop_timeout": 5, "maximum_lag_on_syncnode": 5,
    "max_timelines_history": 5, "primary_race_backoff": 5, "check_timeline": true,
    "failsafe_mode": true, "member_slots_ttl": "1h", "permanent_slots": {"barman": null},
    "ignore_slots": [{"name": "other", "type": "physical"}], "pause": true,
    "postgresql": {
        "use_pg_rewind": false, "use_slots": false, "parameters": {"work_mem": "8MB"},
        "pg_hba": ["local all all trust"], "pg_ident": ["a b c"], "pg_ctl_timeout": 5,
        "basebackup": [{"max-rate": "100M"}, "verbose"]
    }
}"""
"""Every key of the first release, with a value that is not its default."""


@pytest.mark.needs("git")
def test_the_first_release_reads_the_dynamic_configuration(old: Path) -> None:
    """A member stores what its file says, and no key that nobody gave."""
    stored = document(parse_dynamic(GIVEN, "the file").dcs)
    program = (
        "import sys; from pgregent.config.load import parse_dynamic;"
        "from pgregent.config.dynamic import Dcs, DcsPostgresql, document;"
        "dcs = parse_dynamic(sys.stdin.read(), 'the DCS').dcs;"
        "assert dcs.model_fields_set == set(Dcs.model_fields), 'not every key is given';"
        "assert dcs.postgresql.model_fields_set == set(DcsPostgresql.model_fields);"
        "print(document(dcs))"
    )
    assert json.loads(run_with(old, program, stored.encode())) == json.loads(stored)


@pytest.mark.needs("git")
def test_the_first_release_reads_cluster_json(old: Path, tmp_path: Path) -> None:
    nodes, server = (
        (Node(name="n1", port=5432, rest_port=8008),),
        Server(source="system", bin_dir="/usr/bin", version="15.20", run_dir="/usr/bin"),
    )
    save_cluster(
        ClusterDir(
            path=tmp_path,
            scope="demo",
            nodes=nodes,
            entry_port=5000,
            entry_ro_port=5001,
            server=server,
            hold_timeout=15.0,
            created=7.5,
        )
    )
    program = (
        "from pathlib import Path; from pgregent.cli.cluster_dir import open_cluster;"
        f"print(open_cluster(Path({str(tmp_path)!r})).nodes[0].rest_port)"
    )
    assert run_with(old, program) == b"8008\n"


@pytest.mark.parametrize("kind", [Register, Record, Durable])
@pytest.mark.needs("git")
def test_no_key_of_the_previous_release_is_renamed(kind: type, tmp_path: Path) -> None:
    """Most optional fields are newer than the first release, which thus cannot check their keys."""
    program = f"""
import dataclasses, sys, types, typing
from collections.abc import Mapping
from enum import Enum
from typing import Any, cast
from pgregent.core.codec import encode
from {kind.__module__} import {kind.__name__}
{inspect.getsource(sample)}
for number in (0, 1):
    print(encode(sample({kind.__name__}, number)).decode())
"""
    first, second = run_with(source_of("f8e04bb4", tmp_path), program).splitlines()
    for theirs in (first, second):
        ours = json.loads(encode(without_others(decode(kind, theirs, "it"))))
        assert ours == ours | json.loads(theirs)


def without_others(value: Any) -> Any:
    """Drop the unknown keys, which the codec would write back as if it had understood them."""
    if isinstance(value, tuple):
        return tuple(map(without_others, value))
    if not dataclasses.is_dataclass(value):
        return value
    names = [f.name for f in dataclasses.fields(value) if f.name != "others"]
    return type(value)(**{name: without_others(getattr(value, name)) for name in names})
