"""Tests that a command run by root executes a program as the user postgres if that user could have
changed the program."""

import shutil
import subprocess
import sysconfig
from pathlib import Path

import pytest

from pgregent.common.utilities.root_safety import changeable_part
from tests.rigs.places import make_directory

pytestmark = pytest.mark.needs("root", "postgresql-15")

_REAL = Path("/usr/lib/postgresql/15/bin")


def test_links_and_directories_count(tmp_path: Path) -> None:
    theirs, ours = tmp_path / "theirs", tmp_path / "ours"
    for directory in (theirs, ours):
        directory.mkdir(0o755)
        (directory / "program").touch(0o755)
    shutil.chown(theirs, "postgres")
    (ours / "through").symlink_to("../theirs/back")
    (theirs / "back").symlink_to(ours / "program")
    (ours / "loop").symlink_to("loop")
    assert changeable_part(ours / "program") is changeable_part(ours / "loop") is None
    assert changeable_part(theirs / "program") == changeable_part(ours / "through") == theirs
    shutil.chown(ours, group="postgres")
    assert changeable_part(ours / "program") is None
    ours.chmod(0o775)
    assert changeable_part(ours / "program") == ours


def test_config_check_runs_a_bin_dir_of_postgres_as_postgres() -> None:
    base = make_directory("root-safety")
    try:
        base.chmod(0o755)
        (base / "bin").mkdir()
        (base / "users").touch()
        for real in _REAL.iterdir():
            wrapper = base / "bin" / real.name
            wrapper.write_text(f'#!/bin/sh\nid -un >> {base}/users\nexec {real} "$@"\n')
            wrapper.chmod(0o755)
        for path in (base / "bin", base / "users"):
            shutil.chown(path, "postgres")
        (base / "agent.yml").write_text(f"""
scope: a
name: b
restapi: {{listen: "127.0.0.1:8008"}}
local: {{path: {base}/dcs.sqlite}}
postgresql:
  listen: 127.0.0.1:5432
  data_dir: {base}/main
  bin_dir: {base}/bin
  parameters: {{work_mem: much}}
  authentication:
    superuser: {{username: postgres, password: a}}
    replication: {{username: replicator, password: b}}
""")
        check = [f"{sysconfig.get_path('scripts')}/pgregent", "config", "check", base / "agent.yml"]
        done = subprocess.run(check, capture_output=True, text=True, check=False)
        assert "work_mem" in done.stdout + done.stderr
        assert set((base / "users").read_text().split()) == {"postgres"}
    finally:
        shutil.rmtree(base)
