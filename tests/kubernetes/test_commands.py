"""What `pgregent kubernetes` does without a cluster."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from pgregent.cli.kubernetes.gate import merge_addresses
from pgregent.cli.main import main


def status(**members: tuple[str, int]) -> dict[str, object]:
    listed = [
        {"name": name, "api_url": f"https://{host}:8008/patroni", "beat": beat}
        for name, (host, beat) in members.items()
    ]
    return {"members": listed}


def test_the_gate_moves_adds_and_drops_only_agents_that_are_not_connected() -> None:
    known = {name: (f"old-{name}", 8008) for name in ("connected", "moved", "removed")}
    current = status(moved=("new", 9), added=("added", 1))
    outdated = status(moved=("old-moved", 8), connected=("older", 1))
    assert merge_addresses(known, {"moved", "removed"}, [current, outdated]) == {
        "connected": ("old-connected", 8008),
        "moved": ("new", 8008),
        "added": ("added", 8008),
    }


@pytest.mark.parametrize(
    ("command", "message"),
    [("gate", "--credentials: could not load"), ("backup", "only in the Helm chart's Jobs")],
)
def test_outside_of_a_pod_there_is_a_message(command: str, message: str, tmp_path: Path) -> None:
    arguments = ["kubernetes", command, "pg", "--credentials", str(tmp_path)]
    result = CliRunner().invoke(main, arguments, env={"KUBERNETES_SERVICE_HOST": None})
    assert result.exit_code == 2
    assert message in result.output
