"""Makes the inputs of the checks, and reads their results."""

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.settings import AccessSettings
from pgregent.operations.upgrade.check.report import Report
from pgregent.operations.upgrade.steps import facts
from pgregent.postgres.connections import sql
from pgregent.postgres.programs.installation import service_owner
from tests.rigs.cluster.plain import SUPERUSER, PlainServer, own
from tests.rigs.postgresql.configs import config_with

SETTINGS = {
    "archive_mode": "off",
    "archive_command": "",
    "track_commit_timestamp": "off",
    "max_connections": "8",
    "max_prepared_transactions": "2",
    "max_locks_per_transaction": "10",
}


def config(**changed: Any) -> ServerConfig:
    login = sql.Credentials(user=SUPERUSER, password="")
    usual = ServerConfig(
        name="a",
        data_dir=Path("/nowhere/data"),
        bin_dir=Path("/nowhere/bin"),
        log_file=Path("/nowhere/log"),
        listen_host="127.0.0.1",
        port=1,
        superuser=login,
        replication=login,
        owner=None,
        user=None,
        access=AccessSettings(
            pg_hba=("host all all all scram-sha-256", "host replication all all scram-sha-256")
        ),
    )
    return config_with(usual, **changed)


def config_of(server: PlainServer) -> ServerConfig:
    """Return the settings that an agent of this server would have."""
    login = sql.Credentials(user=SUPERUSER, password=server.password)
    found = config(
        name=server.name,
        data_dir=server.data_dir,
        bin_dir=server.bin_dir,
        log_file=server.root / "log",
        port=server.port,
        superuser=login,
        replication=login,
        owner=service_owner(),
    )
    found.state_dir.mkdir(exist_ok=True)
    own(found.state_dir)
    return found


def run(server: PlainServer, *statements: str) -> list[tuple[object, ...]]:
    with server.connect() as conn:
        last = [conn.execute(statement.encode()) for statement in statements][-1]
        return last.fetchall() if last.description else []


def cluster(**settings: str) -> facts.Cluster:
    """Return a cluster that has room for 100 locks."""
    return facts.Cluster(
        install_user=SUPERUSER,
        template0={},
        encoding="UTF8",
        segment_size=16 << 20,
        settings=SETTINGS | settings,
        defaults=(),
    )


def database(name: str = "shop", **changed: Any) -> facts.Database:
    empty = facts.Database(
        name=name,
        catalog_size=0,
        tables=0,
        large_objects=0,
        undumped=[],
    )
    return replace(empty, **changed)


def assert_names(texts: Iterable[str], *subjects: str) -> None:
    """Assert that there is one text about each subject, and no other."""
    texts = list(texts)
    assert len(texts) == len(subjects), texts
    assert all(any(subject in text for text in texts) for subject in subjects), texts


def expect(
    remarks: Iterable[Any], *, blockers: Iterable[str] = (), notes: Iterable[str] = ()
) -> None:
    report = Report()
    report.add(remarks)
    assert_names(report.blockers, *blockers)
    assert_names(report.notes, *notes)
