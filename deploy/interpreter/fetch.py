"""Unpacks the Python that pgregent's packages and image carry into a folder. It needs no root.

The interpreter is conda-forge's build, which needs only glibc 2.17. archives.lock pins its parts.
The folder can be moved. This program runs on Python 3.9 too, because it fetches the newer one.
"""

import argparse
import ctypes
import hashlib
import io
import json
import os
import platform
import re
import sys
import tarfile
import tempfile
import urllib.request
import zipfile
from collections.abc import Iterator
from fnmatch import fnmatch
from pathlib import Path

LOCK = Path(__file__).resolve().with_name("archives.lock")
PLATFORMS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}
"""conda-forge's names for what `uname -m` prints."""

_SERVER = "https://conda.anaconda.org"
_KEPT = ("bin/python", "bin/python3", "bin/python3.??", "lib/lib*.so.*", "lib/python3.??/*")
_UNUSED_MODULES = (
    *("tkinter", "_tkinter", "idlelib", "turtle", "turtledemo", "pydoc_data"),
    *("test", "_test*", "_ctypes_test", "_xxtestfuzz", "xxlimited*", "xxsubtype", "config-3"),
    # These need libraries that archives.lock leaves out. `uuid` works without `_uuid`.
    *("curses", "_curses*", "readline", "_uuid"),
)
_UNUSED_FILES = ("*/__pycache__/*", "*.orig", "*_conda_*", "*/conda-site.pth", "*-gdb.py")
_LICENSES = ("info/licenses/", "share/licenses/")

_NO_FOLDER = b"/nonexistent"
"""Replaces the builder's folder, which is in /home, where a user could supply OpenSSL's modules.
So OpenSSL reads no openssl.cnf: the system's may have settings that only its own build knows."""
_SYSTEM_PATHS = {
    # OpenSSL trusts both a file and a folder. RHEL has this file, and Debian this folder.
    b"/ssl/cert.pem": b"/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    b"/ssl/certs": b"/etc/ssl/certs",
    b"/share/zoneinfo": b"/usr/share/zoneinfo",
}


def pinned(machine: str) -> dict[str, str]:
    """Return the SHA-256 of each archive for `machine`, by its address."""
    found = re.findall(r"(?m)^(https://\S+)#(\w+)$", LOCK.read_text())
    return {address: digest for address, digest in found if f"/{PLATFORMS[machine]}/" in address}


def _download(address: str, digest: str) -> bytes:
    """Return an archive that has this SHA-256, from the user's cache if it is there."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "pgregent/interpreter")
    file = cache / digest
    content = file.read_bytes() if file.exists() else b""
    if hashlib.sha256(content).hexdigest() == digest:
        return content
    address = address.replace(_SERVER, os.environ.get("CONDA_CHANNEL_ALIAS", _SERVER).rstrip("/"))
    print(f"fetching {address}", file=sys.stderr)
    try:
        with urllib.request.urlopen(address, timeout=60) as response:
            content = response.read()
    except OSError as error:
        sys.exit(f"cannot fetch {address}: {error}. CONDA_CHANNEL_ALIAS can name a mirror.")
    if hashlib.sha256(content).hexdigest() != digest:
        sys.exit(f"{address} does not have the SHA-256 that {LOCK} states, so it is not used")
    cache.mkdir(parents=True, exist_ok=True)
    file.write_bytes(content)
    return content


def _decompress(data: bytes) -> bytes:
    """Python reads zstd only since 3.14. The system has the library, for dpkg or rpm."""
    zstd = ctypes.CDLL("libzstd.so.1")
    zstd.ZSTD_decompressBound.restype = ctypes.c_ulonglong
    zstd.ZSTD_decompress.restype = ctypes.c_ssize_t
    given = (data, ctypes.c_size_t(len(data)))
    result = ctypes.create_string_buffer(zstd.ZSTD_decompressBound(*given))
    size = zstd.ZSTD_decompress(result, ctypes.c_size_t(len(result)), *given)
    if size < 0:
        sys.exit(f"libzstd cannot read an archive of the interpreter: error {-size}")
    return ctypes.string_at(result, size)


def _members(archive: bytes, part: str) -> Iterator[tuple[tarfile.TarInfo, bytes]]:
    """Yield the files and links of an archive's part: "pkg" is installed, "info" describes it."""
    with zipfile.ZipFile(io.BytesIO(archive)) as parts:
        [name] = (name for name in parts.namelist() if name.startswith(f"{part}-"))
        content = _decompress(parts.read(name))
    with tarfile.open(fileobj=io.BytesIO(content)) as tar:
        for member in tar:
            if member.issym():
                yield member, b""
            elif file := tar.extractfile(member):
                yield member, file.read()


def _is_used(path: str) -> bool:
    module = re.match(r"lib/python[\d.]+/(?:lib-dynload/)?([^/.]+)", path)
    if module and any(fnmatch(module[1], pattern) for pattern in _UNUSED_MODULES):
        return False
    if any(fnmatch(path, pattern) for pattern in _UNUSED_FILES):
        return False
    return any(fnmatch(path, pattern) for pattern in _KEPT)


def _replace_paths(text: bytes, builder: bytes) -> bytes:
    for path, replacement in _SYSTEM_PATHS.items():
        text = text.replace(builder + path, replacement)
    return text.replace(builder, _NO_FOLDER)


def _relocate(content: bytes, description: dict[str, str]) -> bytes:
    """Replace the builder's folder in a file, as conda does. A C string keeps its place."""
    if "prefix_placeholder" not in description:
        return content
    builder = description["prefix_placeholder"].encode()
    if description["file_mode"] == "text":
        return _replace_paths(content, builder)
    return re.sub(
        re.escape(builder) + rb"[^\0]*",
        lambda found: _replace_paths(found[0], builder).ljust(len(found[0]), b"\0"),
        content,
    )


def _write(file: Path, content: bytes, executable: bool = False) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(content)
    file.chmod(0o755 if executable else 0o644)


def _unpack(archive: bytes, folder: Path) -> None:
    about = {member.name: content for member, content in _members(archive, "info")}
    descriptions = {one["_path"]: one for one in json.loads(about["info/paths.json"])["paths"]}
    for member, content in _members(archive, "pkg"):
        file = folder / member.name
        if member.name.startswith(_LICENSES):
            about[member.name] = content
        elif _is_used(member.name) and member.issym():
            file.parent.mkdir(parents=True, exist_ok=True)
            file.symlink_to(member.linkname)
        elif _is_used(member.name):
            _write(file, _relocate(content, descriptions[member.name]), bool(member.mode & 0o100))

    index = json.loads(about["info/index.json"])
    licenses = folder / "licenses" / index["name"]
    _write(licenses / "README", "{name} {version}, license: {license}\n".format(**index).encode())
    for name, content in about.items():
        if name.startswith(_LICENSES):
            _write(licenses / name.partition("/licenses/")[2], content)


def fetch(folder: Path, machine: str = platform.machine()) -> Path:
    """Create `folder`, completely or not at all, and return the interpreter in it."""
    if sys.platform != "linux" or machine not in PLATFORMS:
        sys.exit(f"there is no interpreter for {sys.platform} on {machine}: install Python 3.15")
    if folder.exists() and any(folder.iterdir()):
        sys.exit(f"{folder} is not empty: name a new folder")
    folder.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent) as temporary:
        unfinished = Path(temporary, "python")
        for address, digest in pinned(machine).items():
            _unpack(_download(address, digest), unfinished)
        unfinished.rename(folder)
    return folder / "bin/python"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--machine", choices=PLATFORMS, default=platform.machine())
    given = parser.parse_args()
    try:
        print(fetch(given.folder.absolute(), given.machine))
    except OSError as error:
        sys.exit(f"cannot unpack the interpreter into {given.folder}: {error}")


if __name__ == "__main__":
    main()
