"""`install` does not replace a host's keys and certificates with those of another one."""

from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.setup.hosts import steps, systemd
from pgregent.setup.hosts.services import MANIFEST, Manifest
from tests.rigs.refusals import refused

INSTALLED = Manifest(
    scope="shop", cluster_id="first", name="db1", address="127.0.0.1", services=[], members=[]
)


@pytest.mark.parametrize(
    ("given", "code"),
    [
        pytest.param(replace(INSTALLED, cluster_id="second"), "wrong_host", id="another-init"),
        pytest.param(replace(INSTALLED, name="db2"), "wrong_host", id="another-host"),
        pytest.param(INSTALLED, "missing_file", id="own"),
    ],
)
def test_only_the_hosts_own_folder_is_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, given: Manifest, code: str
) -> None:
    """The folder has only its manifest, so one that is accepted then lacks a file."""
    for name, manifest in (("etc", INSTALLED), ("folder", given)):
        (tmp_path / name).mkdir()
        (tmp_path / name).chmod(0o755)
        (tmp_path / name / MANIFEST).write_text(manifest.text())
    monkeypatch.setattr(steps, "ETC", tmp_path / "etc")
    monkeypatch.setattr(systemd, "require_control", lambda _: None)
    with refused(code):
        steps.plan(tmp_path / "folder", (), lambda *_: None)
