"""Tests that a trial start finds the files that a real one needs, and changes none of them.

Like an extension, `ssl_passphrase_command` runs in the postmaster before the startup process.
"""

import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.utilities.atomic_files import set_owner
from pgregent.core.errors import Unavailable
from pgregent.member.server.conf import dry_run, trial_files
from pgregent.member.server.server_config import ServerConfig
from tests.member.server.conf import accepted_settings_helpers
from tests.rigs.certificates import Authority

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("openssl")]

plain_config = accepted_settings_helpers.config
PASSPHRASE = "open-sesame"


@pytest.fixture
def config(plain_config: ServerConfig, tmp_path: Path) -> ServerConfig:
    """A member with TLS, whose passphrase is in `keys/passphrase` of the data directory."""
    authority = Authority(tmp_path)
    certificate, key = authority.issue("server")
    data = plain_config.data_dir
    create(plain_config, data / "server.crt", certificate.read_bytes())
    create(plain_config, data / "server.key", authority.encrypted(key, PASSPHRASE).read_bytes())
    create(plain_config, data / "keys" / "passphrase", PASSPHRASE.encode())
    return with_command(plain_config, "cat keys/passphrase")


def with_command(config: ServerConfig, command: str) -> ServerConfig:
    return replace(config, parameters={"ssl": "on", "ssl_passphrase_command": command})


def create(config: ServerConfig, file: Path, content: bytes = b"") -> Path:
    """Create a private file of PostgreSQL's user, and its directory."""
    file.parent.mkdir(mode=0o700, exist_ok=True)
    file.write_bytes(content)
    file.chmod(0o600)
    for path in (file.parent, file):
        set_owner(path, config.owner)
    return file


def snapshot(folder: Path) -> Iterator[tuple[Path, int, int]]:
    for parent, directories, files in os.walk(folder):
        for path in (Path(parent, name) for name in (*directories, *files)):
            yield path, path.lstat().st_size, path.lstat().st_mtime_ns


async def run_without_traces(config: ServerConfig) -> str:
    before = set(snapshot(config.data_dir.parent))
    error = await dry_run.run_trial(config)
    assert set(snapshot(config.data_dir.parent)) == before
    return error


def appending_to(*paths: object) -> str:
    """Return a command that gives the passphrase only if it can append to all the files."""
    return " && ".join((*(f"echo new >> {path}" for path in paths), "cat keys/passphrase"))


async def test_a_start_that_writes_changes_only_its_copies(
    config: ServerConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    data = config.data_dir
    root = data.parent
    create(config, data / "keys" / "wal")
    create(config, data / "log" / "audit")
    (data / "pg_wal").rename(root / "wal")
    (data / "pg_wal").symlink_to(root / "wal")
    (root / "space").mkdir()
    tablespace = create(config, root / "space" / "PG_15_202209061" / "file")
    (data / "pg_tblspc" / "16384").symlink_to(root / "space")
    (data / "linked").symlink_to(data / "keys")
    (data / "keys" / "control").symlink_to(data / "global" / "pg_control")
    (data / "elsewhere").symlink_to(create(config, root / "vault" / "key").parent)
    (data / "loop").symlink_to(data)
    (data / "dangling").symlink_to("nothing")
    (root / "alias").symlink_to(data)
    monkeypatch.setenv("PGDATA", str(data))
    relative = ("keys/wal", "keys/new", "linked/wal", "keys/control", "elsewhere/key", "loop/new")
    absolute = (data / "keys/wal", data / "log/audit", root / "alias/keys/wal", tablespace)
    others = ("../data/keys/wal", "$PGDATA/keys/wal", root / "wal/new", data / "pg_wal/new")
    command = appending_to(*relative, *absolute, *others)
    assert await run_without_traces(with_command(config, command)) == ""


@pytest.mark.parametrize("file", ["conf.d/tls.conf", "postgresql.auto.conf"])
async def test_paths_in_other_configuration_files(config: ServerConfig, file: str) -> None:
    data = config.data_dir
    (data / "server.key").rename(data / "postgresql.key")
    lines = (
        "ssl = on",
        f"ssl_key_file = '{data}/postgresql.key'",
        f"ssl_passphrase_command = 'echo \\'a\\' ''b'' >> {data}/keys/wal; cat keys/passphrase'",
        "logging_collector = on",
        f"log_directory = '{data}/keys'",
        f"external_pid_file = '{data}/keys/pid'",
        f"data_directory = '{data}'",
    )
    create(config, data / "conf.d" / "empty.conf")
    create(config, data / file, "\n".join(lines).encode())
    with (data / "postgresql.conf").open("a") as base:
        base.write("include_dir 'conf.d'\n")
    assert await run_without_traces(replace(config, parameters={})) == ""


async def test_a_copy_has_the_faults_of_its_original(config: ServerConfig) -> None:
    key = config.data_dir / "server.key"
    private = "test $(stat -c %a . keys/passphrase | tr -d [:space:]) = 700600"
    assert await dry_run.run_trial(with_command(config, f"{private} && cat keys/passphrase")) == ""
    key.chmod(0o644)
    assert "has group or world access" in await dry_run.run_trial(config)
    key.unlink()
    absolute = replace(config, parameters={**config.parameters, "ssl_key_file": str(key)})
    assert f'"{key}": No such file' in await dry_run.run_trial(absolute)


@pytest.mark.needs("root")
@pytest.mark.parametrize("is_linked", [False, True])
async def test_a_key_that_belongs_to_root(config: ServerConfig, is_linked: bool) -> None:
    assert config.owner is not None
    key = config.data_dir / "server.key"
    if is_linked:
        key.symlink_to(key.rename(config.data_dir.parent / "system.key"))
    os.chown(key, 0, config.owner.gid)
    key.chmod(0o640)
    assert await dry_run.run_trial(config) == ""
    key.chmod(0o600)
    assert "Permission denied" in await dry_run.run_trial(config)


async def test_large_entries_are_left_out_without_a_false_finding(config: ServerConfig) -> None:
    data = config.data_dir
    os.mkfifo(data / "pipe")
    for number in range(6):
        create(config, data / f"dump{number}", bytes(trial_files.ENTRY_BYTES))
        for file in range(trial_files.ENTRY_FILES + 1):
            create(config, data / f"logs{number}" / str(file), b"an old line\n" * 10)
    is_small = (
        f"test $(du -sm --exclude pg_wal . | cut -f1) -le {(trial_files.TOTAL_BYTES >> 20) + 5}"
    )
    has_few = f"test $(find . | wc -l) -le {trial_files.TOTAL_FILES + 100}"
    command = f"{is_small} && {has_few} && cat keys/passphrase"
    assert await dry_run.run_trial(with_command(config, command)) == ""

    wrong = {**config.parameters, "shared_preload_libraries": "no_such_library"}
    assert "no_such_library" in await dry_run.run_trial(replace(config, parameters=wrong))

    with (data / "server.crt").open("ab") as certificate:
        certificate.write(b"\n" * trial_files.ENTRY_BYTES)
    with pytest.raises(Unavailable, match=r"server\.crt"):
        await dry_run.run_trial(config)
