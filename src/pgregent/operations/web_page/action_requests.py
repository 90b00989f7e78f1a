"""The requests of the web page's dialogs, and their answers. Both may change between releases."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from pgregent.common.messages.json_format import Malformed
from pgregent.common.messages.progress import Operation
from pgregent.common.messages.request import Accepted, Request
from pgregent.common.messages.situation import Situation
from pgregent.common.messages.warmup import WarmupProgress
from pgregent.core.types.operation_kinds import REINIT, RESTART, SWITCHOVER

Action = Literal["restart", "reinitialize", "switchover"]
_KINDS = (RESTART, REINIT, SWITCHOVER)


@dataclass(frozen=True, kw_only=True)
class Warnings:
    warnings: Sequence[str]


@dataclass(frozen=True, kw_only=True)
class Begun(Accepted):
    """An operation to follow. A member that `has_streamed` has to do so again after its restart."""

    operation: Operation
    has_streamed: bool = False

    def __post_init__(self) -> None:
        if self.operation.kind not in _KINDS:
            raise Malformed(f"begun.operation.kind: expected one of {', '.join(_KINDS)}")


@dataclass(frozen=True, kw_only=True)
class Progress:
    step: str
    """What the operation waits for; empty once it has succeeded."""


@dataclass(frozen=True, kw_only=True)
class OnMember:
    member: str
    confirmed: Situation
    """What the page showed when the dialog was opened."""


@dataclass(frozen=True, kw_only=True)
class Preview(Request[Warnings], OnMember):
    """Ask for what the command would say before its prompt."""

    action = "preview"

    operation: Action


@dataclass(frozen=True, kw_only=True)
class Restart(Request[Begun], OnMember):
    action = "restart"

    no_trial: bool = False
    terminate: bool = False


@dataclass(frozen=True, kw_only=True)
class Reinitialize(Request[Begun], OnMember):
    action = "reinitialize"


@dataclass(frozen=True, kw_only=True)
class WarmCandidate(Request[WarmupProgress], OnMember):
    action = "warm"

    ticket: str


@dataclass(frozen=True, kw_only=True)
class SwitchOver(Request[Begun], OnMember):
    """`member` is the candidate."""

    action = "switchover"

    terminate: bool = False
    empty_unlogged_tables: bool = False


@dataclass(frozen=True, kw_only=True)
class Follow(Request[Progress]):
    action = "follow"

    begun: Begun


@dataclass(frozen=True, kw_only=True)
class Configure(Request[Warnings]):
    """Apply a JSON Merge Patch to the dynamic configuration, which the dialog has `shown`."""

    action = "configure"

    shown: Mapping[str, Any]
    patch: Mapping[str, Any]
