"""The status is read from the agents of the previous, this and later releases."""

import json
from dataclasses import replace

import pytest

from pgregent.common.messages.json_format import write_answer
from pgregent.common.messages.status import ProcessIds, read_status
from pgregent.core.codec import plain
from pgregent.core.errors import Refused
from pgregent.member.api.status import status
from tests.rigs.api.members import node, primary
from tests.rigs.api.statuses import status_json


def test_it_reads_back_equal_and_has_the_register_as_the_dcs_stores_it() -> None:
    state = primary()
    document = json.loads(json.dumps(write_answer(status(node(state), ProcessIds))))
    assert document["register"] == plain(state.register)
    assert read_status(document).register == state.register
    assert write_answer(read_status(document)) == document


def test_the_status_of_release_0_7_lacks_the_newer_fields() -> None:
    document = status_json(version="0.7.0")
    del document["checks_losses"], document["members"][0]["may_be_synchronous"]
    found = read_status(document)
    assert not found.checks_losses and found.own.may_be_synchronous


def test_what_a_later_release_adds_is_ignored() -> None:
    document = status_json()
    usual = read_status(document)
    for part in (document, document["register"], document["members"][0], document["verdict"]):
        part["later"] = {"any": ["thing"]}
    document["verdict"]["condition"] = "later"
    assert read_status(document) == replace(
        usual, verdict=replace(usual.verdict, condition="later")
    )


@pytest.mark.parametrize("damage", [{"term": "3"}, {"register": {"seq": 1}}, {"members": None}])
def test_a_status_that_cannot_be_read_is_refused(damage: dict[str, object]) -> None:
    with pytest.raises(Refused, match=next(iter(damage))):
        read_status(status_json() | damage)
