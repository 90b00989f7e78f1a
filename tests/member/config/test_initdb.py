"""Tests which options of `bootstrap.initdb` are passed to initdb, and which are refused."""

import pytest

from pgregent.member.config.load import check_config
from tests.member.config.load_helpers import MINIMAL


def options(text: str) -> tuple[tuple[str, ...] | None, str]:
    config, found = check_config(MINIMAL + f"bootstrap: {{initdb: {text}}}\n")
    return config and config.bootstrap.initdb, "".join(finding.text for finding in found)


def test_options_are_passed_on() -> None:
    given = "[encoding: LATIN1, locale: C, data-checksums, no-locale, wal-segsize: 1024]"
    expected = ["--encoding=LATIN1", "--locale=C", "--data-checksums", "--no-locale"]
    assert options(given) == ((*expected, "--wal-segsize=1024"), "")
    assert options("[wal-segsize: 1]") == (("--wal-segsize=1",), "")
    assert options("[data-checksums: true]") == (("--data-checksums",), "")
    assert options("{encoding: UTF8, no-locale: true}") == (("--encoding=UTF8", "--no-locale"), "")
    assert options("[data-checksums: false]")[0] is None


@pytest.mark.parametrize("given", ["pgdata: /x", "username: u", "user: u", "auth-l: trust", "no-c"])
def test_what_pgregent_sets_itself_is_refused_also_abbreviated(given: str) -> None:
    config, why = options(f"[{given}]")
    assert config is None
    assert repr(given.partition(":")[0]) in why


@pytest.mark.parametrize("given", ["wal-segsize: 48", "wal-segsize", "wal-seg: 2048"])
def test_a_segment_size_that_initdb_would_refuse(given: str) -> None:
    config, why = options(f"[{given}]")
    assert config is None
    assert repr(given.partition(":")[0]) in why and "1024" in why
