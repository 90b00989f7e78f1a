"""Tests what `pgregent config check` says about `postgresql.pg_hosts`."""

from pathlib import Path

import pytest
import yaml

from pgregent.cli.config.check import check_file
from tests.member.config.warnings_helpers import with_key


@pytest.mark.postgresql(15, 19)
def test_only_an_older_version_gets_a_warning(bin_dir: Path, tmp_path: Path) -> None:
    content = yaml.safe_load(with_key("postgresql.pg_hosts", ["* a.crt a.key"]))
    content["postgresql"] |= {"bin_dir": str(bin_dir), "data_dir": str(tmp_path / "none" / "data")}
    (file := tmp_path / "agent.yml").write_text(yaml.safe_dump(content))
    checked = check_file(str(file), {})
    assert checked.major and not checked.errors
    assert [one.key for one in checked.warnings] == ["postgresql.pg_hosts"] * (checked.major < 19)
