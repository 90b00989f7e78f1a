"""Asserts on the codes of refusals."""

from collections.abc import Generator
from contextlib import contextmanager

import pytest

from pgregent.core.errors import Refused


@contextmanager
def refused(code: str, *names: object) -> Generator[None]:
    """The block has to raise Refused with this code, and a message that has each of `names`."""
    with pytest.raises(Refused) as caught:
        yield
    assert caught.value.code == code, caught.value
    assert all(str(name) in str(caught.value) for name in names), caught.value
