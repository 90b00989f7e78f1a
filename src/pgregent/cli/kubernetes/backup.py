"""Runs pgBackRest in the primary's pod, where the data directory is."""

from pgregent.cli.kubernetes.release import Release

FIND_PRIMARY_S = 300.0
_CONTAINER = "postgres"


def prepare_repository(release: Release) -> None:
    """Create the stanza unless it exists, and check that WAL arrives there. Raises Unavailable."""
    _run_pgbackrest(release, "stanza-create")
    _run_pgbackrest(release, "check")


def back_up(release: Release, kind: str) -> None:
    """Raises Unavailable."""
    _run_pgbackrest(release, f"--type={kind}", "backup")


def _run_pgbackrest(release: Release, *arguments: str) -> None:
    primary = release.wait_for(lambda members: members.leader_status()["name"])
    options = (f"--stanza={release.name}", "--log-level-console=info")
    release.api.execute(primary, _CONTAINER, ("pgbackrest", *options, *arguments))
