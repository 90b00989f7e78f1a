"""Tests that --time, --since and --scheduled read a time alike."""

import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime

import pytest

from pgregent.cli.report import parse_since
from pgregent.cli.schedule import parse_scheduled
from pgregent.operations.backups.restore.request import RestoreRequest
from tests.rigs.refusals import refused

OPTIONS: dict[str, Callable[[str], datetime | None]] = {
    "--time": lambda text: datetime.fromisoformat(RestoreRequest(time=text).time),
    "--since": lambda text: datetime.fromtimestamp(parse_since(text, 1e10), UTC),
    "--scheduled": lambda text: parse_scheduled(text, False),
}


@pytest.mark.parametrize("option", OPTIONS)
@pytest.mark.parametrize(
    "text",
    [
        "2026-12-18 17:52 Europe/Berlin",
        "2026-12-18 17:52:00 cet",
        "2026-12-18 16:52 UTC",
        "2026-12-18 17:52:00 +0100 CET",
        "20261218T165200Z",
        " 2026-12-18t16:52  z ",
        "2026-12-18T17:52 europe/berlin",
        "2026-W51-5T18:52+02:00",
    ],
)
def test_each_option_accepts_each_form(option: str, text: str) -> None:
    assert OPTIONS[option](text) == datetime(2026, 12, 18, 16, 52, tzinfo=UTC)


@pytest.mark.parametrize("option", OPTIONS)
@pytest.mark.parametrize(
    "text",
    [
        "2026-10-25 02:30 Europe/Berlin",
        "2026-03-29 02:30 Europe/Berlin",
        "2026-12-18 16:52 CST",
        "2026-12-18 07.49Z",
        "2026-12-18-03:00",
        "soon",
    ],
)
def test_each_option_refuses_what_names_no_single_time(option: str, text: str) -> None:
    with refused("", option):
        OPTIONS[option](text)


@pytest.mark.parametrize("text", ["2030-01-01T03:00", "2030-01-01 03:00:00"])
def test_a_scheduled_time_without_a_zone_is_local(text: str) -> None:
    assert parse_scheduled(text, False) == datetime(2030, 1, 1, 3).astimezone()


@pytest.fixture
def in_berlin() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "Europe/Berlin")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("in_berlin")
def test_a_local_time_that_is_repeated_or_skipped_is_refused() -> None:
    assert parse_scheduled("2030-10-27 03:00", False) == datetime(2030, 10, 27, 2, tzinfo=UTC)
    with refused("", "02:30:00+02:00", "02:30:00+01:00"):
        parse_scheduled("2030-10-27 02:30", False)
    with refused("", "does not exist"):
        parse_scheduled("2030-03-31 02:30", False)


@pytest.mark.parametrize("text", ["now", "NOW", " Now "])
def test_now_schedules_nothing(text: str) -> None:
    assert parse_scheduled(text, False) is None
