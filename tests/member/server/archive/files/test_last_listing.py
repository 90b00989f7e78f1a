"""A listing is reused only if no change can hide behind the same modification time."""

import pytest

from pgregent.common.utilities import last_listing
from pgregent.common.utilities.last_listing import LastListing


def test_only_a_settled_and_unchanged_directory_is_not_listed_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    last = LastListing[str]()
    monkeypatch.setattr(last_listing, "SETTLE_S", 3600.0)
    assert last.get(1) is None and last.keep("early") == "early"
    monkeypatch.setattr(last_listing, "SETTLE_S", 0.0)
    assert last.get(1) is None
    last.keep("settled")
    assert last.get(1) == "settled"
    assert last.get(2) is None
