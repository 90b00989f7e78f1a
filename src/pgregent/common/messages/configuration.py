"""The requests that show, change and reload the configuration."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pgregent.common.messages import signing
from pgregent.common.messages.json_format import omitted_if_none
from pgregent.common.messages.request import Request
from pgregent.core.types.unapplied import Unapplied


@dataclass(frozen=True, kw_only=True)
class ShownConfig:
    """The dynamic configuration, and its version in the DCS."""

    config: dict[str, Any]
    version: int
    pending_restart: Mapping[str, Sequence[str]] | None = omitted_if_none()
    """The running and the new value of each parameter that needs a restart."""


@dataclass(frozen=True, kw_only=True)
class ShowConfig(Request[ShownConfig]):
    path = signing.SHOW_CONFIG
    is_private = True

    pending_restart: bool = False
    """Wait until the member has applied the configuration, and tell what needs a restart."""


@dataclass(frozen=True, kw_only=True)
class ConfigStored:
    stored: bool = True


@dataclass(frozen=True, kw_only=True)
class EditConfig(Request[ConfigStored]):
    """Replace the dynamic configuration, if the DCS still has `version`."""

    path = signing.EDIT_CONFIG

    config: dict[str, Any]
    version: int


@dataclass(frozen=True, kw_only=True)
class Reloaded:
    remarks: Sequence[str]
    """The warnings about the member's file."""


@dataclass(frozen=True, kw_only=True)
class ReloadFile(Request[Reloaded]):
    path = signing.RELOAD


@dataclass(frozen=True, kw_only=True)
class UnappliedSettings:
    unapplied: Sequence[Unapplied]


@dataclass(frozen=True, kw_only=True)
class FindUnapplied(Request[UnappliedSettings]):
    """Wait until the member has applied a change, and list the settings that are not in effect."""

    path = signing.UNAPPLIED
    unsigned_path = "/unapplied-settings"

    dynamic: bool = False
    """Whether the dynamic configuration has changed, rather than the member's file."""
