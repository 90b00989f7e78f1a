"""Tests the interpreter that the packages carry, as deploy/interpreter/fetch.py unpacks it."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.interpreter import fetch
from tests.rigs.waiting import LIMIT_S

_HANDSHAKE = """
import concurrent.futures, socket, ssl, sys
server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
server.load_cert_chain(*sys.argv[1:])
near, far = socket.socketpair()
accepting = server.wrap_socket(far, server_side=True, do_handshake_on_connect=False)
concurrent.futures.ThreadPoolExecutor().submit(accepting.do_handshake)
try:
    ssl.create_default_context().wrap_socket(near, server_hostname="db")
except ssl.SSLCertVerificationError:
    print("refused")
else:
    print("trusted")
"""
_RHEL = "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
_DEBIAN = "/etc/ssl/certs/$(openssl x509 -noout -hash -in cert).0"


def output(*command: str | Path, cwd: Path | None = None) -> str:
    """Run a command without the variables by which this machine may name its CAs."""
    variables = {"PATH": os.defpath}
    return subprocess.check_output(command, env=variables, cwd=cwd, text=True, timeout=LIMIT_S)


@pytest.fixture(scope="module")
def python(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The interpreter, in another folder than the one that it was unpacked into."""
    top = tmp_path_factory.mktemp("interpreter")
    fetch.fetch(top / "first")
    yield (top / "first").rename(top / "second place") / "bin/python"
    shutil.rmtree(top)


@pytest.mark.slow
def test_it_runs_with_its_own_libraries_and_the_systems_time_zones(python: Path) -> None:
    program = """
import bz2, compression.zstd, ctypes, decimal, lzma, pyexpat, sqlite3, ssl, uuid, zlib, zoneinfo
zoneinfo.ZoneInfo("Europe/Berlin")
print(open("/proc/self/maps").read())
"""
    loaded = set(re.findall(r"(?m) (/.*\.so.*)$", output(python, "-IS", "-c", program)))
    foreign = {Path(path).name for path in loaded if not path.startswith(str(python.parents[1]))}
    of_the_system = r"ld-linux.*|lib(c|m|dl|rt|util|pthread|gcc_s)[.-].*"
    assert loaded and [name for name in foreign if not re.fullmatch(of_the_system, name)] == []


@pytest.mark.needs("namespaces")
@pytest.mark.parametrize(
    ("place", "expected"),
    [(_DEBIAN, "trusted"), (_RHEL, "trusted"), ("/etc/elsewhere", "refused")],
    ids=["debian", "rhel", "neither"],
)
def test_it_trusts_the_systems_cas(python: Path, place: str, expected: str, tmp_path: Path) -> None:
    script = f"""
        openssl req -x509 -newkey ed25519 -noenc -subj /CN=db -keyout key -out cert 2>/dev/null
        place={place}
        mount -t tmpfs none /etc
        install -D cert "$place"
        exec "$0" -I -c "$1" cert key
    """
    command = ("unshare", "--mount", "sh", "-ec", script, python, _HANDSHAKE)
    assert output(*command, cwd=tmp_path).strip() == expected


@pytest.mark.slow
@pytest.mark.parametrize("machine", fetch.PLATFORMS)
def test_it_needs_an_old_glibc_and_has_its_licenses(machine: str, tmp_path: Path) -> None:
    folder = fetch.fetch(tmp_path / "python", machine).parents[1]
    minors = set[int]()
    for file in filter(Path.is_file, folder.rglob("*")):
        content = file.read_bytes()
        assert b"_placehold_placehold" not in content, f"{file} has the builder's folder"
        minors.update(map(int, re.findall(rb"\0GLIBC_2\.(\d+)", content)))
    assert max(minors) == 17
    assert len(list(folder.glob("licenses/*"))) == len(fetch.pinned(machine))
    assert "Apache License" in (folder / "licenses/openssl/LICENSE.txt").read_text()
    shutil.rmtree(folder)


def test_all_machines_get_the_same_python_and_openssl() -> None:
    pattern = r"/((?:python|openssl)-[\d.]+)-"
    [versions] = {tuple(re.findall(pattern, " ".join(fetch.pinned(m)))) for m in fetch.PLATFORMS}
    assert len(versions) == 2


@pytest.mark.parametrize("content", [b"another archive", None], ids=["changed", "missing"])
def test_a_mirror_without_the_pinned_archive_leaves_nothing(
    content: bytes | None, tmp_path: Path
) -> None:
    mirror = tmp_path / "mirror"
    first = next(iter(fetch.pinned("x86_64")))
    archive = mirror.joinpath(*first.split("/")[3:])
    archive.parent.mkdir(parents=True)
    if content:
        archive.write_bytes(content)
    done = subprocess.run(
        [sys.executable, fetch.__file__, tmp_path / "python", "--machine", "x86_64"],
        env={"CONDA_CHANNEL_ALIAS": mirror.as_uri(), "XDG_CACHE_HOME": str(tmp_path / "cache")},
        capture_output=True,
        text=True,
        timeout=LIMIT_S,
        check=False,
    )
    assert done.returncode == 1 and "Traceback" not in done.stderr
    assert ("SHA-256" in done.stderr) == bool(content)
    assert list(tmp_path.iterdir()) == [mirror]
