"""The requests with which commands compare members, and make them equal."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pgregent.common.messages import signing
from pgregent.common.messages.request import Request
from pgregent.operations.comparison.decisions.setup import Setup


@dataclass(frozen=True, kw_only=True)
class ShowSetup(Request[Setup]):
    """Describe the server's parameters and access rules, without secrets."""

    path = signing.SETUP
    unsigned_path = "/setup"


@dataclass(frozen=True, kw_only=True)
class AccessFile:
    """The original of pg_hba.conf or pg_ident.conf. No line names another file."""

    records: Sequence[str]
    """One line for each of the Setup's records."""
    own_lines: Sequence[str] | None
    """The list in the member's file; None if the agent does not write this file."""
    is_edited: bool
    """Whether it has manual changes, which the agent will overwrite."""


@dataclass(frozen=True, kw_only=True)
class Originals:
    """A Setup, and the named values and files as the operator wrote them, with their secrets."""

    setup: Setup
    values: Mapping[str, str]
    files: Mapping[str, AccessFile]
    roles: Mapping[str, str] = frozendict()
    """The role with which the agents log in to each database of another member."""


@dataclass(frozen=True, kw_only=True)
class ReadOriginals(Request[Originals]):
    path = signing.ORIGINALS
    is_private = True

    names: Sequence[str] = ()
    of_upstream: bool = False
    """Read the upstream of this member's standby cluster instead."""
