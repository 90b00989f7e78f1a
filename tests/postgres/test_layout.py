"""Tests which entries of a data directory count as a member's own files."""

import re
import shutil
from pathlib import Path

import pytest

import pgregent
from pgregent.member.server.conf import tls_files
from pgregent.postgres.formats.layout import Kind, kind_of
from tests.operations.backups.restore.files import member_in, read, write
from tests.rigs.cluster.plain import PlainCluster


@pytest.mark.every_version
def test_nothing_that_postgresql_creates_is_taken_for_the_operators(bin_dir: Path) -> None:
    """An upgrade would keep such a file of initdb, and leave the member's own one behind."""
    with PlainCluster(bin_dir, 1) as cluster:
        names = [path.name for path in cluster.servers[0].data_dir.iterdir()]
    assert "pg_hba.conf" in names
    assert [name for name in names if kind_of(name) is Kind.OPERATOR] == []


def test_no_file_of_the_agent_is_taken_for_the_operators() -> None:
    """A restore would copy it into data that it does not describe."""
    source = "".join(file.read_text() for file in Path(pgregent.__file__).parent.rglob("*.py"))
    names = re.findall(r'(?:^[A-Z_]+ =|/) "(pgregent\.[a-z.]+)"', source, re.MULTILINE)
    assert "pgregent.lock" in names
    assert [name for name in names if kind_of(name) is Kind.OPERATOR] == []


@pytest.mark.parametrize(
    ("parameter", "value", "name"),
    [
        ("ssl_cert_file", "tls/n1/own.crt", "tls/n1/own.crt"),
        ("ssl_key_file", "{data}/tls/own.key", "tls/own.key"),
        ("krb_server_keyfile", "FILE:{data}/keytab", "keytab"),
    ],
)
def test_a_hosts_file_is_put_back_into_data_that_lacks_its_directory(
    tmp_path: Path, parameter: str, value: str, name: str
) -> None:
    data = tmp_path / "data"
    config = member_in(tmp_path, parameters={parameter: value.format(data=data)})
    write(data, {name: "own"})
    tls_files.save(config)
    shutil.rmtree(data)
    data.mkdir()
    tls_files.restore(config)
    assert read(data) == {name: "own"}


def test_a_key_behind_a_link_out_of_the_data_directory_is_left_alone(tmp_path: Path) -> None:
    config = member_in(tmp_path, parameters={"ssl_key_file": "tls/own.key"})
    write(config.data_dir, {"PG_VERSION": ""})
    (config.data_dir / "tls").symlink_to(write(tmp_path / "shared", {"own.key": "old"}))
    tls_files.save(config)
    write(tmp_path / "shared", {"own.key": "renewed"})
    tls_files.restore(config)
    assert read(tmp_path / "shared") == {"own.key": "renewed"}
