"""Tests the warning about a start that an earlier release may have made without a tablespace."""

import gzip
from pathlib import Path

import pytest

from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import first_sight, markers
from pgregent.member.server.storage.inspection import Inspection
from tests.member.server.storage import layout
from tests.member.server.storage.layout import LINK, has_run
from tests.member.server.storage.suspects_helpers import MISSED


@pytest.fixture
def config(tmp_path: Path) -> ServerConfig:
    config = layout.member(tmp_path)
    config.log_file.write_text(MISSED)
    (config.data_dir / "standby.signal").touch()
    return config


def test_the_standby_starts_with_a_warning_that_outlasts_its_log_and_a_rewind(
    config: ServerConfig, tmp_path: Path
) -> None:
    inspection = Inspection()
    assert inspection.prepare_start(config) is None
    assert inspection.suspect == (str(tmp_path / "tables"),)
    config.log_file.unlink()
    (config.data_dir / markers.LIST_FILE).unlink()
    assert has_run(config).suspect == inspection.suspect


def test_trust_ends_the_warning(config: ServerConfig) -> None:
    inspection = has_run(config)
    inspection.trust(config, running=True)
    inspection.run(config, running=True, marks=True)
    assert not inspection.suspect and not has_run(config).suspect


def test_a_clone_ends_the_warning_also_if_its_tablespace_moves(config: ServerConfig) -> None:
    has_run(config)
    layout.reclone(config, "new")
    layout.move(config, LINK)
    assert not has_run(config).suspect


def test_rotated_logs_are_searched(
    config: ServerConfig, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    config.log_file.write_text("")
    (tmp_path / "log.1.gz").write_text("damaged")
    (tmp_path / "log.2.gz").write_bytes(gzip.compress(MISSED.encode()))
    assert has_run(config).suspect and "log.1.gz" in caplog.text


def test_a_line_across_two_reads_is_found(config: ServerConfig) -> None:
    config.log_file.write_text("\n" * ((1 << 20) - MISSED.index("16384")) + MISSED)
    assert has_run(config).suspect


@pytest.mark.parametrize("line", [MISSED.replace("16384", "16385"), f'"{LINK}/PG_18_1/5/6"'])
def test_other_lines_cause_no_warning(config: ServerConfig, line: str) -> None:
    config.log_file.write_text(line)
    assert not has_run(config).suspect


def test_the_log_counts_only_before_the_first_markers(config: ServerConfig) -> None:
    config.log_file.write_text("")
    has_run(config)
    config.log_file.write_text(MISSED)
    assert not has_run(config).suspect


def test_no_warning_for_a_directory_of_a_clone(config: ServerConfig) -> None:
    """Without the disk, its link dangled, so nothing was written elsewhere."""
    layout.move(config, LINK, "pgregent-copy-1")
    assert not has_run(config).suspect


def test_no_warning_for_a_tablespace_without_tables(config: ServerConfig) -> None:
    (config.data_dir / LINK / layout.TABLE).unlink()
    assert not has_run(config).suspect


def test_only_the_newest_part_of_large_logs_is_searched(
    config: ServerConfig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(first_sight, "MAX_LOG_BYTES", 100)
    config.log_file.rename(tmp_path / "log.1")
    config.log_file.write_text("\n" * 100)
    assert not has_run(config).suspect
