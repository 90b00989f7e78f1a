"""The values that the chart passes to its Jobs, besides the dynamic configuration."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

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
    server_certificate: str
    """tls.serverSecret"""
    rendered_size: str
    """The size in the StatefulSet's manifest; empty if that has none."""
    stanza: str
    """backup.stanza"""
    default_stanza: str
    restore_follows: bool
    """backup.restore.follows"""
    schedule_file: str
    """The content of the agents' file with backup.schedules."""
    application: str
    application_secret: str
    host: str
    """The name by which the application reaches the primary."""
    earlier_config: Mapping[str, Any] = {}
    """The dynamic configuration of the release's previous revision, if Helm could look it up."""
    proxies: str = "open"
    """It is "open" with keepProxiesOpen, and otherwise "closed"."""
    question: str = ""
    """The refusal for an open cluster; empty if the values answer it, or Helm has checked."""
    network_policy: dict[str, Any] | None = None
    """The manifest, if the Job has to apply it; empty if the Job has to delete the policy."""


class ImageChange(BaseModel, frozen=True):
    """What the check of an image needs to know."""

    image: str
    tag: str
    is_pulled_always: bool = False
    """With this policy, the same name may stand for another image."""
    is_by_helm: bool = False
    accepts_collations: bool = False
    parameters: Mapping[str, str] = {}
    """PostgreSQL's parameters that concern libraries, with names in lower case."""
    mounts: Sequence[str] = ()
    """The paths at which only the members have volumes."""


def parse_image_change(text: str) -> ImageChange:
    """Parse the value of --change. Raises Refused."""
    try:
        return ImageChange.model_validate_json(text)
    except ValidationError:
        raise Refused("--change: expected the JSON object that the chart writes") from None


def read_values(file: Path) -> ChartValues:
    """Read the file of --values. Raises Refused."""
    try:
        return ChartValues.model_validate_json(file.read_bytes())
    except OSError, ValidationError:
        raise Refused(f"--values: {file} is not the file that the Helm chart writes") from None
