"""Helpers that test_lab_report.py shares with other tests."""

from pathlib import Path

REPORT = Path(__file__).parents[2] / "rigs" / "lab_report"
