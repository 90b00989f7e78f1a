"""Helpers that test_alerts.py shares with other tests."""

import subprocess
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).parents[2]
ALERTS = ROOT / "deploy/monitoring/alerts.yml"


def rules() -> list[dict[str, Any]]:
    (group,) = yaml.safe_load(ALERTS.read_text())["groups"]
    return group["rules"]


def alert_rules() -> dict[str, dict[str, Any]]:
    """Return each alerting rule by its name."""
    return {rule["alert"]: rule for rule in rules() if "alert" in rule}


def write_rules(folder: Path, chosen: list[dict[str, Any]]) -> Path:
    (file := folder / "alerts.yml").write_text(
        yaml.safe_dump({"groups": [{"name": "some", "rules": chosen}]})
    )
    return file


def run_promtool(
    folder: Path, rule_file: Path, cases: list[dict[str, Any]], every: str = "1m"
) -> None:
    tests = {"rule_files": [str(rule_file)], "evaluation_interval": every, "tests": cases}
    file = folder / "tests.yml"
    file.write_text(yaml.safe_dump(tests))
    command = ["promtool", "test", "rules", file]
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
