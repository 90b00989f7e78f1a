"""`pgregent doctor` reports what an earlier installation left: a Debian cluster, open proxies."""

from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.member.config.load import Loaded
from pgregent.operations.doctor import gather
from pgregent.postgres.datadir import debian_clusters
from pgregent.setup.hosts.proxy_choice import what_is_open
from tests.member.agent import parts
from tests.operations.doctor.checks.clusters import found, healthy, with_facts
from tests.operations.upgrade.check.examples import config


def no_file() -> Loaded:
    raise Refused("no file")


def test_open_proxies_are_critical(tmp_path: Path) -> None:
    def findings(text: str) -> list[str]:
        server = config(data_dir=tmp_path)
        facts = gather._read_files(parts.file(), server, None, no_file, lambda *_: text)
        return found(with_facts(healthy(), "n2", findings=facts.findings))

    assert findings("they listen on all addresses") == ["critical proxies_open n2"]
    assert findings("") == []


def test_the_finding_lasts_while_an_old_package_would_delete_the_data(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def findings() -> list[str]:
        facts = gather._read_files(parts.file(), config(data_dir=data), None, no_file, what_is_open)
        return found(with_facts(healthy(), "n2", purge_risks=facts.purge_risks))

    monkeypatch.setattr(debian_clusters, "ROOT", tmp_path / "etc")
    data = tmp_path / "data"
    file = tmp_path / "etc/15/main/postgresql.conf"
    data.mkdir()
    file.parent.mkdir(parents=True)
    file.write_text(f"data_directory = '{data}'")
    (data / "PG_VERSION").write_text("15")
    assert findings() == []
    (data / "PG_VERSION").write_text("18")
    assert findings() == ["warning purge_deletes_data n2"]
    file.rename(f"{file}.unused")
    assert findings() == []
