"""`pgregent doctor` reports work that is due: certificates, versions, restarts and VACUUM."""

from dataclasses import replace

import pytest

from pgregent.core.types.register import ANALYZING, CANCELLED, FINISHED, UPGRADED
from pgregent.operations.doctor.facts import CertificateFile, Cluster, HbaLine, OldestId
from tests.operations.doctor.checks.clusters import (
    DAY,
    MINUTE,
    UPGRADE,
    VERSION,
    found,
    healthy,
    text_of,
    with_facts,
    with_server,
    with_settings,
    with_status,
)
from tests.rigs.api.members import primary, with_register

YEAR = 365 * DAY
CERTIFICATE = CertificateFile(
    key="ssl_cert_file", path="/server.crt", is_ca=False, left=(YEAR,), changed_ago=DAY
)


def upgraded(**changes: str) -> Cluster:
    return healthy(with_register(primary(), upgrade=replace(UPGRADE, **changes)))


def expiry_findings(left: tuple[float, ...], *, is_ca: bool) -> list[str]:
    file = replace(CERTIFICATE, is_ca=is_ca, left=left)
    return found(with_facts(healthy(), "n2", certificates=(file,)))


@pytest.mark.parametrize("is_ca", [False, True])
@pytest.mark.parametrize(
    ("left", "severity"),
    [
        (30 * DAY, None),
        (30 * DAY - 1, "warning"),
        (DAY, "warning"),
        (DAY - 1, "critical"),
        (-DAY, "critical"),
    ],
)
def test_a_certificate_is_due_within_30_days_and_critical_within_one(
    left: float, severity: str | None, is_ca: bool
) -> None:
    expected = [f"{severity} certificate_expiry n2"] if severity else []
    assert expiry_findings((left,), is_ca=is_ca) == expected


@pytest.mark.parametrize("other", [10 * DAY, YEAR])
def test_a_chain_expires_with_its_first_certificate(other: float) -> None:
    assert expiry_findings((other, MINUTE), is_ca=False) == ["critical certificate_expiry n2"]


@pytest.mark.parametrize(
    ("left", "severity"),
    [
        ((YEAR, MINUTE), "warning"),
        ((YEAR, 0), "note"),
        ((YEAR, -DAY), "note"),
        ((YEAR, -DAY, MINUTE), "warning"),
        ((10 * DAY, -DAY), "warning"),
        ((MINUTE, -DAY), "critical"),
    ],
)
def test_a_ca_file_is_critical_only_if_its_last_ca_expires(
    left: tuple[float, ...], severity: str
) -> None:
    assert expiry_findings(left, is_ca=True) == [f"{severity} certificate_expiry n2"]


def test_a_certificate_that_has_changed_since_postgresql_loaded_it() -> None:
    def changed(ago: float, key: str = CERTIFICATE.key) -> Cluster:
        cluster = with_settings(healthy(), "n2", ssl_cert_file=CERTIFICATE.path)
        cluster = with_server(cluster, "n2", loaded_ago=60.0)
        file = replace(CERTIFICATE, key=key, changed_ago=ago)
        return with_facts(cluster, "n2", certificates=(file,))

    assert found(changed(59.0)) == ["warning reload_needed n2"]
    assert found(changed(60.0)) == []
    assert found(changed(59.0, key="restapi.certfile")) == []
    assert found(with_facts(changed(59.0), "n2", server=None)) == []


def test_agents_of_different_releases() -> None:
    cluster = with_status(healthy(), "n2", version="0.99.0")
    assert found(cluster) == ["warning agent_version_skew"]
    assert "0.99.0" in text_of(cluster, "agent_version_skew")


def test_servers_of_different_versions() -> None:
    cluster = with_status(healthy(), "n2", server_version=VERSION + 1)
    cluster = with_facts(cluster, "n2", installed_version=VERSION + 1)
    assert found(cluster) == ["warning postgres_version_skew"]
    assert "15.14" in text_of(cluster, "postgres_version_skew")
    assert found(with_status(healthy(), "n2", server_version=None)) == []


def test_a_member_that_is_kept_for_a_rollback_has_the_old_version() -> None:
    cluster = with_status(upgraded(kept="n3"), "n3", server_version=140020)
    assert found(cluster) == ["note upgrade_unfinished", "warning member_kept n3"]


def test_a_server_that_runs_another_version_than_is_installed() -> None:
    cluster = with_facts(healthy(), "n2", installed_version=VERSION + 1)
    assert found(cluster) == ["warning postgres_outdated n2"]
    assert found(with_facts(cluster, "n2", server=None)) == []
    assert found(with_facts(cluster, "n2", installed_version=0)) == [], "the version is unknown"


def test_a_pending_restart() -> None:
    cluster = with_status(healthy(), "n3", pending_restart={"shared_buffers": ["1GB", "2GB"]})
    assert found(cluster) == ["warning pending_restart n3"]


def test_files_with_errors_or_warnings() -> None:
    assert found(with_facts(healthy(), "n2", config_is_invalid=True)) == [
        "warning config_invalid n2"
    ]
    assert found(with_facts(healthy(), "n2", config_warnings=1)) == ["note config_warnings n2"]
    line = HbaLine(number=3, address="", netmask="", method="", invalid=True)
    assert found(with_server(healthy(), "n2", hba=(line,))) == ["warning invalid_line n2"]


@pytest.mark.parametrize(
    ("key", "safe", "unsafe", "severity"),
    [
        ("autovacuum", "on", "off", "warning"),
        ("zero_damaged_pages", "off", "on", "warning"),
        ("ignore_checksum_failure", "off", "on", "warning"),
        ("ignore_invalid_pages", "off", "on", "warning"),
        ("max_slot_wal_keep_size", "1024", "-1", "note"),
    ],
)
def test_an_unsafe_value(key: str, safe: str, unsafe: str, severity: str) -> None:
    assert found(with_settings(healthy(), "n2", **{key: safe})) == []
    assert found(with_settings(healthy(), "n2", **{key: unsafe})) == [
        f"{severity} unsafe_setting n2"
    ]


@pytest.mark.parametrize(
    ("key", "kind"), [("password_encryption", "weak_passwords"), ("wal_level", "unsafe_setting")]
)
def test_a_warning_about_a_parameter(key: str, kind: str) -> None:
    assert found(with_server(healthy(), "n2", warnings={key: "weak"})) == [f"warning {kind} n2"]


@pytest.mark.parametrize(
    ("age", "expected"),
    [
        (1_500_000_000, []),
        (1_500_000_001, ["warning wraparound"]),
        (2_000_000_000, ["warning wraparound"]),
        (2_000_000_001, ["critical wraparound"]),
    ],
)
def test_an_id_is_old_over_1_5_billion_and_critical_over_2(age: int, expected: list[str]) -> None:
    oldest = OldestId(kind="multixact ID", database="shop", age=age)
    assert found(with_server(healthy(), "n1 n2 n3", oldest_ids=(oldest,))) == expected


@pytest.mark.parametrize(
    ("phase", "why", "expected"),
    [
        (ANALYZING, "", ["note upgrade_unfinished"]),
        (UPGRADED, "", ["note upgrade_unfinished"]),
        (UPGRADED, "ANALYZE failed", ["warning upgrade_unfinished"]),
        (FINISHED, "", []),
        (CANCELLED, "pg_upgrade failed", []),
    ],
)
def test_a_major_upgrade_has_to_be_finished(phase: str, why: str, expected: list[str]) -> None:
    assert found(upgraded(phase=phase, why=why)) == expected
