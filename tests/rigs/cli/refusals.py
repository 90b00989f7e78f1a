"""Asserts a refusal by its code and by what its message names."""

from collections.abc import Generator
from contextlib import contextmanager

import pytest

from pgregent.core.errors import Refused


@contextmanager
def refused(code: str, *named: object) -> Generator[None]:
    """Assert that the block raises `Refused` with this code, and that the message mentions all of
    `named`: the files, keys, members and values that the user needs to see."""
    with pytest.raises(Refused) as caught:
        yield
    assert caught.value.code == code, caught.value
    assert_names(str(caught.value), *named)


def assert_names(message: str, *named: object) -> None:
    assert [one for one in named if str(one) not in message] == [], message
