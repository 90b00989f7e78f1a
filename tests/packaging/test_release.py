"""Tests deploy/release.py. test_wheel.py tests its wheel, and compose/containers its image."""

import gzip
import hashlib
import os
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
import yaml

from deploy import release
from pgregent import __version__
from tests.rigs import conda
from tests.rigs.waiting import LIMIT_S

AGREEING = {
    release.VERSION_FILE: '__version__ = "1.2.3"\n',
    f"{release.CHART}/Chart.yaml": "apiVersion: v2\nversion: 1.2.3\nappVersion: 1.2.3\n",
    "CHANGELOG.md": "# Changelog\n\n## 1.2.3 (2030-01-31)\n\n## 1.2.2 (2029-12-24)\n",
}
_DOCKER = """#!/bin/sh
case $1 in version) echo amd64 ;; save) echo layers >"$3" ;; esac
[ "$1" != {failing} ]
"""


def checkout(root: Path, old: str = "", new: str = "") -> Path:
    for name, text in AGREEING.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text.replace(old, new))
    return root


def build(output: Path, *arguments: str, path: str = "") -> subprocess.CompletedProcess[str]:
    """Run the script with only the programs in `path`."""
    return subprocess.run(
        [sys.executable, release.__file__, "--output", output, *arguments],
        env={"PATH": path or os.devnull, "HOME": str(output.parent)},
        capture_output=True,
        text=True,
        timeout=LIMIT_S,
        check=False,
    )


@pytest.mark.parametrize("tag", ["v1.2.4", "1.2.3", "v1.2.3-rc1", "v1.2"])
def test_only_the_tag_of_the_version_passes(tag: str, tmp_path: Path) -> None:
    release.check_version("v1.2.3", checkout(tmp_path))
    with pytest.raises(release.Failed, match=tag):
        release.check_version(tag, tmp_path)


@pytest.mark.parametrize(
    ("old", "new", "named"),
    [
        ("\nversion: 1.2.3", "\nversion: 1.2.2", "Chart.yaml"),
        ("appVersion: 1.2.3", "appVersion: 1.2.2", "appVersion"),
        ("## 1.2.3", "## Unreleased\n\n## 1.2.3", "CHANGELOG.md"),
        ("## 1.2.3", "## 1.2.30", "CHANGELOG.md"),
        (" (2030-01-31)", "", "CHANGELOG.md"),
    ],
)
def test_a_file_with_another_version_is_refused(
    old: str, new: str, named: str, tmp_path: Path
) -> None:
    with pytest.raises(release.Failed, match=named):
        release.check_version("v1.2.3", checkout(tmp_path, old, new))


@pytest.mark.parametrize(
    ("command", "missing"),
    [
        ("chart", "helm"),
        ("image --base debian --versions 15", "docker"),
        ("docs-archive", "make docs"),
        ("checksums", "make release"),
    ],
)
def test_what_is_missing_is_named_in_one_line(command: str, missing: str, tmp_path: Path) -> None:
    done = build(tmp_path / "dist", *command.split())
    [message] = done.stderr.splitlines()
    assert (done.returncode, missing in message) == (2, True)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("failing", ["version", "build", "save", "nothing"])
def test_only_a_complete_image_is_kept(failing: str, tmp_path: Path) -> None:
    (docker := tmp_path / "docker").write_text(_DOCKER.format(failing=failing))
    docker.chmod(0o755)
    command = ("image", "--base", "debian", "--versions", "17", "18")
    done = build(tmp_path / "dist", *command, path=str(tmp_path))
    saved = {file.name: gzip.decompress(file.read_bytes()) for file in tmp_path.glob("dist/*")}
    complete = {f"pgregent-image-{__version__}-postgresql17-18-amd64.tar.gz": b"layers\n"}
    assert (done.returncode, saved) == ((0, complete) if failing == "nothing" else (2, {}))


def test_the_checksums_cover_the_files_of_this_version(tmp_path: Path) -> None:
    (tmp_path / "site").mkdir()
    (tmp_path / "site/index.html").write_text("<html>")
    package = tmp_path / f"pgregent_{__version__}_amd64.deb"
    for file in (package, tmp_path / "pgregent_0.1.0_amd64.deb"):
        file.write_text(file.name)
    manual = release.pack_site(tmp_path)
    with tarfile.open(manual) as archive:
        assert f"pgregent-manual-{__version__}/index.html" in archive.getnames()

    lines = release.write_checksums(tmp_path).read_text().splitlines()
    files = (manual, package)
    assert lines == [f"{hashlib.sha256(f.read_bytes()).hexdigest()}  {f.name}" for f in files]


@pytest.mark.needs("micromamba")
def test_the_packed_chart_has_all_files(tmp_path: Path) -> None:
    done = build(tmp_path / "dist", "chart", path=str(conda.bin_dir(conda.HELM)))
    assert done.returncode == 0, done.stderr
    chart = release.ROOT / release.CHART
    expected = {str(file.relative_to(chart.parent)) for file in chart.rglob("*") if file.is_file()}
    with tarfile.open(done.stdout.splitlines()[-1]) as archive:
        assert set(archive.getnames()) == expected
        described = archive.extractfile("pgregent/Chart.yaml")
        assert described and yaml.safe_load(described)["appVersion"] == __version__
