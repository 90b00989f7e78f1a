"""The values that the chart passes to its update Job, besides the dynamic configuration."""

from collections.abc import Mapping
from pathlib import Path

from pydantic import BaseModel, ValidationError

from pgregent.core.errors import Refused


class ChartValues(BaseModel, frozen=True):
    passwords: str
    """passwords.existingSecret"""
    ca: str
    """tls.existingSecret"""
    size: str
    """storage.size"""
    labels: Mapping[str, str]
    """commonLabels"""
    job_suffix: str
    """The end of the Jobs' names. It is empty if Helm itself has installed the release."""


def read_values(file: Path) -> ChartValues:
    """Raises Refused."""
    try:
        return ChartValues.model_validate_json(file.read_bytes())
    except (OSError, ValidationError):
        raise Refused(f"--values: {file} is not the file that the Helm chart writes") from None
