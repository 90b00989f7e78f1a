"""Tests that the heartbeat codec, which reuses unchanged lines, gives the same results as the plain
codec for records."""

import json
from dataclasses import replace

import pytest

from pgregent.core.codec import HeartbeatDecoder, HeartbeatEncoder, decode, encode
from pgregent.core.errors import Refused
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Position
from tests.rigs.api.members import N1, PRIMARY, REGISTER, record

FIRST = record(N1, PRIMARY, serving=True, heard={"n2": 1}, why="two,\nlines")
RECORDS = (
    FIRST,
    replace(FIRST, beat=6, answered_ago=0.5),
    replace(FIRST, beat=7, position=Position(3, 9), high_water_marks={"a": Position(3, 8)}),
    replace(FIRST, beat=8, serving=False),
    replace(FIRST, beat=9, serving=False, register=replace(REGISTER, others={"colour": 1})),
    Record(N1, 10, PgState.ABSENT),
)


def test_each_side_understands_the_plain_codec() -> None:
    encoder, of_lines, of_plain = HeartbeatEncoder(), HeartbeatDecoder(""), HeartbeatDecoder("")
    for sent in RECORDS:
        data = encoder.encode(sent)
        assert json.loads(data) == json.loads(encode(sent))
        assert of_lines.decode(data) == of_plain.decode(encode(sent)) == sent


def test_an_unchanged_register_is_not_parsed_again() -> None:
    sent = (HeartbeatEncoder().encode(one) for one in RECORDS[:4])
    first, *later = (HeartbeatDecoder("of another peer").decode(data).register for data in sent)
    assert all(register is first for register in later)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (b'"v":1', b'"v":3'),
        (b'"v":1,', b""),
        (b'"beat":5', b'"beat":5.0'),
        (b'"beat":5,', b""),
        (b'"port":5432', b'"port":5432.0'),
        (b'"port":5432', b'"port":5432,"v":3'),
        (b'"port":5432', b'"port":5432,"beat":9'),
        (b'"port":5432', b'"port":5432,\n"colour":1'),
        (b",\n", b",\n,\n"),
        (b",\n", b"},\n{"),
        (b',"term"', b',\n"term"'),
        (b'"lsn":', b'"lsn":1.5,"was":'),
        (b'"lsn":', b'"lsn":[],"was":'),
        (b'{"v"', b' {"v"'),
        (b"two", b"\xff"),
    ],
)
def test_an_unusual_record_gets_the_plain_codecs_verdict(old: bytes, new: bytes) -> None:
    data, decoder = HeartbeatEncoder().encode(FIRST), HeartbeatDecoder("it")
    decoder.decode(data)
    changed = data.replace(old, new)
    assert changed != data
    try:
        expected = decode(Record, changed, "it")
    except Refused as refused:
        with pytest.raises(Refused) as raised:
            decoder.decode(changed)
        assert str(raised.value) == str(refused)
    else:
        assert decoder.decode(changed) == expected


def test_an_empty_mapping_is_sent_although_it_is_the_default() -> None:
    sent = Record(N1, 10, PgState.ABSENT)
    for data in (encode(sent), HeartbeatEncoder().encode(sent)):
        assert json.loads(data)["heard"] == {}
