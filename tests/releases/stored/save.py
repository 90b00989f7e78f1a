"""Saves what a release stores as the fixture tests/releases/stored/RELEASE.yml.

    python -m tests.releases.stored.save RELEASE COMMIT

It needs root, PostgreSQL 15 and pgBackRest, and takes about three minutes. Before you run it, add
any new file that `run.py` does not cause to `samples.py`. Afterwards, `test_stored_data.py` names
the files that need a check.
"""

import io
import json
import re
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import yaml

from pgregent.member.warmup.cache import block_map
from tests.releases.stored.run import Recorded, operate
from tests.rigs import timeouts
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.releases import extract_source

Files = dict[str, bytes]

HERE = Path(__file__).parent
_IN_DATA_DIRECTORY = re.compile(r"pgregent\..*|.*\.due|postgresql\.conf|pg_hba\.conf")
_PEM = re.compile(rb"(-----BEGIN [A-Z ]+-----)[^-]+")


def save(release: str, commit: str) -> None:
    base = Path(f"/var/tmp/pgregent-{commit}")  # The fixture has this path in checksummed files.
    base.mkdir()
    extract_source(commit, base)
    timeouts.set_patient(True)
    with Recorded(base, release) as cluster:
        operate(cluster)
        write_fixture(release, commit, base, base / "src")


def write_fixture(release: str, commit: str, base: Path, source: Path) -> None:
    files = _dcs(base) | _members(base) | _others(base) | _hosts(base, source)
    files |= _samples(base, source)
    shortened = {name: _shorten(name, files[name]) for name in sorted(files)}
    for secret in _secrets(base):
        shortened = {name: text.replace(secret, b"password") for name, text in shortened.items()}
    for name, content in shortened.items():
        assert sys.prefix.encode() not in content, f"{name} has a path of this machine"
    header = f"# What release {release} stores. Written by save.py; do not edit it.\n"
    content = yaml.dump({"commit": commit, "files": shortened}, Dumper=_Dumper, width=sys.maxsize)
    (HERE / f"{release}.yml").write_text(header + content)


def _dcs(base: Path) -> Files:
    """Return the keys, with only the longest heartbeat, and the SQLite file's definition."""
    with closing(sqlite3.connect(base / "c/dcs.sqlite")) as database:
        rows = database.execute("SELECT key, value FROM entries ORDER BY length(value)").fetchall()
        query = "SELECT sql FROM sqlite_master WHERE name = 'entries'"
        lines = [f"{database.execute(query).fetchone()[0]};\n"]
        for name in ("application_id", "user_version"):
            lines.append(f"PRAGMA {name} = {database.execute(f'PRAGMA {name}').fetchone()[0]};\n")
    *_, heartbeat = (key for key, _ in rows if "/members/" in key)
    kept = ((key, value) for key, value in rows if "/members/" not in key or key == heartbeat)
    found = {f"dcs/{key.removeprefix('/service/pgregent/')}": value for key, value in kept}
    return found | {"up/dcs.sql": "".join(lines).encode()}


def _members(base: Path) -> Files:
    """Return the longest version of each file of any member, and the last state of n1."""
    versions = [(path.parent, path) for path in base.glob("written/*/data*/*/*")]
    versions += [(path, path) for path in base.glob("c/nodes/*/data*/*")]
    found: Files = {}
    files = [(original, path.read_bytes()) for original, path in versions if path.is_file()]
    for original, content in sorted(files, key=lambda file: len(file[1])):
        if original.parent.name == "data.pgregent":
            found[f"state/{original.name}"] = content
        elif original.name == "pg_hba.conf" and b'"postgres"' in content:
            found["closed/pg_hba.conf"] = content
        elif _IN_DATA_DIRECTORY.fullmatch(original.name):
            found[f"data/{original.name}"] = content
    for name in ("postgresql.conf", "pg_hba.conf", "pgregent.role.conf"):
        found[f"data/{name}"] = (base / "c/nodes/n1/data" / name).read_bytes()
    slots = base.glob("c/nodes/n1/data.pgregent/state.?.json")
    return found | {f"state/{slot.name}": slot.read_bytes() for slot in slots}


def _others(base: Path) -> Files:
    patterns = {
        "up": ("c/cluster.json", "c/nodes/n1/agent.yml"),
        "promoted": ("register",),
        "gate": ("gate.json",),
        "archive": ("archive/*/*.json",),
        "repository": ("info.json", "repository/pgregent/*"),
    }
    return {
        f"{folder}/{path.name}": path.read_bytes()
        for folder, some in patterns.items()
        for pattern in some
        for path in base.glob(pattern)
    }


def _hosts(base: Path, source: Path) -> Files:
    """Return those files of `pgregent init` that pgregent itself reads."""
    init = (*COMMAND, "init")
    command = [*init, "--output", str(base / "hosts")]
    environment = clean_environment(PYTHONPATH=str(source))
    asked = subprocess.run([*command, "--help"], env=environment, capture_output=True, check=False)
    if not (usage := asked.stdout):
        return {}
    hosts = [f"db{n}=192.0.2.{n}{f'@site{n}' * (b'@' in usage)}" for n in (1, 2, 3)]
    options = (["--pgbouncer"], ["--virtual-ip", "192.0.2.9"], ["--pgbackrest", "/backup"])
    known = [word for option in options if option[0].encode() in usage for word in option]
    run = partial(subprocess.run, env=environment, check=True)
    run([*command, *hosts, *known])
    if b"--standby-of" in usage:
        second = ("--output", base / "second-site", "--standby-of", base / "hosts")
        run([*init, *second, *(f"db{n}=192.0.2.{n}" for n in (4, 5, 6))])
    if b"--existing-server" in usage:
        run([*init, "--output", base / "converted", "--existing-server", "db1", *hosts])
    if b"--new-ca" in usage:
        run([*command, "--new-ca"])
    names = (
        "cluster.yml",
        ".ca-change.json",
        ".second-sites",
        "db[14]/host.json",
        "db[14]/agent.yml",
    )
    return {
        f"{folder}/{path.name}": path.read_bytes()
        for folder in ("hosts", "second-site", "converted")
        for name in names
        for path in (base / folder).glob(name)
    }


def _samples(base: Path, source: Path) -> Files:
    (directory := base / "samples").mkdir()
    command = [sys.executable, "-P", HERE / "samples.py", directory]
    subprocess.run(command, env={"PYTHONPATH": str(source)}, check=True)
    paths = filter(Path.is_file, directory.rglob("*"))
    return {str(path.relative_to(base)): path.read_bytes() for path in paths}


def _shorten(name: str, content: bytes) -> bytes:
    """Remove padding, keys, programs' output, and most entries of long lists."""
    if name.endswith((".log", ".out", ".bundle", "log.jsonl")):
        return b""
    if name in ("state/cluster.key", "state/watcher.key"):
        return b"k" * len(content)
    if name.endswith("events.jsonl"):
        lines = content.splitlines(keepends=True)
        return b"".join({json.loads(line)["event"]: line for line in lines}.values())
    if name.endswith(block_map.FILE):
        last = list(block_map.records(io.BytesIO(content)))[4]
        return content[: last.offset + last.length]
    return _PEM.sub(rb"\1", re.sub(rb"\n\n+\Z", b"\n", content))


def _secrets(base: Path) -> Iterator[bytes]:
    for name in ("superuser", "replication", "restapi", "app"):
        yield (base / "c/secrets" / name).read_bytes().strip()
    for file in base.glob("*/cluster.yml"):
        yield from map(str.encode, yaml.safe_load(file.read_text())["passwords"].values())


class _Dumper(yaml.SafeDumper):
    """Writes bytes as a block of text, if they are text."""

    def represent_content(self, content: bytes) -> yaml.Node:
        if content.isascii() and b"\0" not in content:
            return self.represent_scalar("tag:yaml.org,2002:str", content.decode(), style="|")
        return self.represent_binary(content)


_Dumper.add_representer(bytes, _Dumper.represent_content)

if __name__ == "__main__":
    save(*sys.argv[1:])
