"""Tests values that are derived from the configuration, such as labels for very long member names,
listen addresses, and the directory of PostgreSQL's programs."""

from pathlib import Path

import pytest

from pgregent.core.types.register import Incarnation
from pgregent.member.config.types import parse_host_port
from pgregent.postgres.programs import installation


def test_a_label_fits_however_long_the_name_is() -> None:
    """PostgreSQL cuts an application_name at 63 bytes, and would then match nobody."""
    name = "postgres-prod-02.europe-west1-b.c.acme-production-eu.internal-x"
    assert len(name) == 63
    labels = [Incarnation(name=name, id=f"2fb03ede{end}").label for end in ("", ".1", ".12")]
    assert [len(label) for label in labels] == [63, 63, 63]
    assert len(set(labels)) == 3
    assert Incarnation(name="n1", id="2fb03ede.1").label == "n1@2fb03ede.1"


def test_addresses_in_a_list_lose_their_brackets() -> None:
    assert parse_host_port("[::1],10.20.0.11:5432").host == "::1,10.20.0.11"


@pytest.mark.postgresql(15, 18)
def test_the_programs_are_those_of_the_version_that_made_the_data(
    bin_dir: Path, tmp_path: Path
) -> None:
    major = installation.postgres_version(bin_dir).major
    (tmp_path / "PG_VERSION").write_text(f"{major}\n")
    found = installation.find_bin_dir(data_dir=tmp_path)
    assert installation.postgres_version(found).major == major
