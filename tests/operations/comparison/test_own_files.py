"""`pgregent equalize` changes a member's files only where that is safe."""

import shutil
from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.operations.comparison.edited_records import REMOVED
from pgregent.operations.comparison.own_files import OwnFiles
from tests.rigs.cluster.plain import own
from tests.rigs.places import make_directory

MEMBER = """\
scope: demo
name: n2
local: {{path: {place}/dcs.sqlite}}
restapi: {{listen: "127.0.0.1:8008"}}
postgresql:
  listen: 127.0.0.1:5432
  data_dir: {place}/data
  authentication:
    superuser: {{username: postgres, password: one}}
    replication: {{username: replicator, password: two}}
"""
TUNING = "postgresql:\n  parameters:\n    DateStyle: ISO\n    jit: off\n"
ADMITTING = "host all all 127.0.0.1/32 md5"


@pytest.fixture
def files(tmp_path: Path) -> OwnFiles:
    """The member's configuration is a directory, and its operator manages pg_hba.conf."""
    for folder in ("conf", "data", "data.pgregent"):
        (tmp_path / folder).mkdir()
    (tmp_path / "conf/1.yml").write_text(TUNING)
    (tmp_path / "conf/2.yml").write_text(MEMBER.format(place=tmp_path))
    (tmp_path / "data/pg_hba.conf").write_text("# Mine.\n")
    return OwnFiles.of(tmp_path / "conf")


def test_a_key_is_removed_in_the_file_that_has_it(files: OwnFiles) -> None:
    file = files.set_parameter("datestyle", None)
    assert file.read_text() == TUNING
    (copy,) = files.write()
    assert (copy.read_text(), file.read_text()) == (
        TUNING,
        TUNING.replace("    DateStyle: ISO\n", ""),
    )


def test_a_change_made_meanwhile_is_not_overwritten(files: OwnFiles) -> None:
    file = files.set_parameter("datestyle", None)
    file.write_text(f"{TUNING}# Newer.\n")
    with pytest.raises(Refused, match="in the meantime"):
        files.write()
    assert file.read_text() == f"{TUNING}# Newer.\n"


def test_no_records_lock_out_the_agent_or_replace_a_link(files: OwnFiles) -> None:
    with pytest.raises(Refused, match="lock out"):
        files.replace_records("pg_hba", ["host all all 192.0.2.1/32 md5"], is_secret=False)
    file = files.replace_records("pg_hba", [ADMITTING], is_secret=False)
    (copy,) = files.write()
    assert (file.read_text(), copy.read_text()) == (f"{ADMITTING}\n# Mine.\n", "# Mine.\n")
    file.symlink_to(file.rename(file.with_name("shared.conf")))
    with pytest.raises(Refused, match="is a link"):
        files.replace_records("pg_hba", [ADMITTING], is_secret=False)


def test_the_operators_comments_and_includes_stay(files: OwnFiles) -> None:
    file = files.server.conf_dir / "pg_hba.conf"
    file.with_name("staff").write_text("anna\nben\n")
    file.with_name("shops.conf").write_text("host a all all md5\nhost b all all md5\n")
    first = "# The agent.\nhost  all  all \\\n  127.0.0.1/32  md5  # Ticket 7.\n"
    surplus = "host all old all trust\n"
    last = "\n# The staff.\nhost all @staff all md5\ninclude shops.conf\n"
    file.write_text(first + surplus + last)
    new = "host all new all md5"
    included = ["host all anna,ben all md5", "host a all all md5", "host b all all md5"]
    files.replace_records("pg_hba", [ADMITTING, new, *included], is_secret=False)
    files.write()
    assert file.read_text() == f"{first}{REMOVED}{surplus}{new}\n{last}"


def test_an_include_with_a_surplus_record_is_replaced(files: OwnFiles) -> None:
    file = files.server.conf_dir / "pg_hba.conf"
    file.with_name("more.conf").write_text(f"{ADMITTING}\nhost all old all trust\n")
    file.write_text("include more.conf\n")
    files.replace_records("pg_hba", [ADMITTING], is_secret=False)
    files.write()
    assert file.read_text() == f"{REMOVED}include more.conf\n{ADMITTING}\n"


@pytest.mark.needs("root")
def test_root_follows_no_link_of_postgres_to_a_file_of_its_own() -> None:
    place = make_directory("pgregent-own-files-")
    try:
        for folder in ("data", "data.pgregent"):
            (place / folder).mkdir()
            own(place / folder)
        (place / "agent.yml").write_text(MEMBER.format(place=place))
        (place / "private").touch(0o600)
        (place / "data/postgresql.auto.conf").symlink_to(place / "private")
        (place / "data/pg_ident.conf").write_text("include ../private\n")
        files = OwnFiles.of(place / "agent.yml")
        with pytest.raises(Refused, match="Permission denied"):
            files.reset_altered("work_mem")
        with pytest.raises(Refused, match="Permission denied"):
            files.replace_records("pg_ident", ["staff root postgres"], is_secret=False)

        (place / "agent.yml").chmod(0o600)
        files = OwnFiles.of(place / "agent.yml")
        files.set_parameter("work_mem", "5MB")
        (copy,) = files.write()
        assert (copy.parent, copy.stat().st_uid) == (place, 0)
    finally:
        shutil.rmtree(place)
