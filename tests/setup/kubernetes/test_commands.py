"""Tests the decisions and messages of `pgregent kubernetes`, without a Kubernetes cluster."""

import os
import re
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from pgregent.cli.main import main
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.target import Target
from pgregent.setup.kubernetes.cross_site import expected_synchronous, require_in_force
from pgregent.setup.kubernetes.release import Members, Pod
from pgregent.setup.kubernetes.update import Goal, require_leader
from tests.rigs.api.statuses import status_with


@pytest.mark.parametrize(
    ("command", "message"),
    [("gate", "--credentials: could not load"), ("backup", "only in the Helm chart's pods")],
)
def test_outside_of_a_pod_there_is_a_message(command: str, message: str, tmp_path: Path) -> None:
    arguments = ["kubernetes", command, "pg", "--credentials", str(tmp_path)]
    result = CliRunner().invoke(main, arguments, env={"KUBERNETES_SERVICE_HOST": None})
    assert result.exit_code == 2
    assert message in result.output


@pytest.mark.parametrize("change", ["", "[]", '{"image": 1}'])
def test_the_check_of_an_image_names_a_bad_option(change: str) -> None:
    result = CliRunner().invoke(main, ["kubernetes", "check-image", "pg", "--change", change])
    assert (result.exit_code, "--change: " in result.output) == (2, True)


def test_an_update_names_a_user_that_the_image_lacks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "getuid", lambda: 1_234_567)
    arguments = ["kubernetes", "update", "pg", "--dynamic-config", __file__]
    result = CliRunner().invoke(main, arguments, env={"CHART_VALUES": __file__})
    assert result.exit_code == 2
    assert "image.uid: " in result.output and "1234567" in result.output


def test_without_a_primary_an_update_names_one_pod_and_only_after_waiting() -> None:
    def advice(overdue: bool, stopping: str = "") -> list[str]:
        revisions = {"pg-0": "old", "pg-1": "old", "pg-2": "new"}
        pods = {
            name: Pod(
                uid=name,
                revision=revision,
                ready=False,
                deleted=name == stopping,
                running=True,
                address="",
            )
            for name, revision in revisions.items()
        }
        members = Members(
            pods, Target(scope="pg", origin=Path(), agents={}, key=bytes), {}, leader=""
        )
        with pytest.raises(Unavailable) as waiting:
            require_leader(Goal(list(pods), "new"), members, overdue)
        return re.findall("`(.*?)`", str(waiting.value))

    assert advice(overdue=True) == ["kubectl delete pod pg-0"]
    assert advice(overdue=False) == advice(overdue=True, stopping="pg-0") == []


def primary_status(mode: str, *sites: str, unprotected: bool = False) -> Any:
    """The status of the primary p, with r in its sync set. Each site is its members' names."""
    document = {
        "name": "p",
        "standby_leader": None,
        "synchronous_cross_site": mode,
        "members": [{"name": name, "site": "east"} for name in "pqrs"],
        "register": {"rules": [{"members": [{"name": "r"}]}]},
        "sites": {
            site: {"members": list(site), "loses_commits": unprotected, "text": ""}
            for site in sites
        },
    }
    return status_with(**document)


@pytest.mark.parametrize(
    ("mode", "sites", "expected"),
    [
        ("any", "pq rs", "qrs"),
        ("prefer_remote", "pq rs", "rs"),
        ("prefer_remote", "pq r", "r"),
        ("prefer_remote", "pqrs", "qrs"),
        ("remote_only", "pqrs", ""),
        ("remote_only", "q rs", "qrs"),
        ("prefer_local", "pq rs", "q"),
        ("local_only", "p qrs", ""),
        ("balanced", "pq rs", "r"),
    ],
)
def test_an_update_waits_only_for_standbys_that_become_synchronous(
    mode: str, sites: str, expected: str
) -> None:
    found = expected_synchronous(primary_status(mode, *sites.split()), list("qrs"))
    assert "".join(found) == expected


def test_an_update_succeeds_only_when_commits_are_in_two_sites() -> None:
    def check(status: Any) -> None:
        require_in_force({"synchronous_cross_site": "prefer_remote"}, list("pqrs"), status)

    check(primary_status("prefer_remote", "pq", "rs"))
    with pytest.raises(Unavailable):
        check(primary_status("any", "pq", "rs"))
    with pytest.raises(Unavailable):
        check(primary_status("prefer_remote", "pq", "rs", unprotected=True))
    with pytest.raises(Refused, match="all members are in site pqrs"):
        check(primary_status("prefer_remote", "pqrs"))
    with pytest.raises(Refused, match='s is in "east"'):
        check(primary_status("prefer_remote", "pq", "r"))
