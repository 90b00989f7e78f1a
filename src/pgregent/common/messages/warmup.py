"""The requests that keep a successor's cache warm. They change no data, so they may be replayed."""

from dataclasses import dataclass

from pgregent.common.messages import signing
from pgregent.common.messages.request import Request


@dataclass(frozen=True, kw_only=True)
class WarmupProgress:
    is_done: bool
    """True if waiting is of no further use. `text` then says why a cache is not warm, if so."""
    text: str = ""
    wait: float = 0.0
    """The seconds that a switchover should wait in all."""


@dataclass(frozen=True, kw_only=True)
class WarmUp(Request[WarmupProgress]):
    """Ask the primary to warm the candidates of a switchover. A request with the same `ticket`
    only asks for the progress."""

    path = signing.WARMUP
    unsigned_path = "/warmup"
    action = "warm"

    ticket: str
    term: int
    candidate: str
    site: str


@dataclass(frozen=True, kw_only=True)
class FetchBlockMap(Request[bytes]):
    """Ask for a part of the map of cached blocks, unless its version is the `known` one."""

    path = signing.WARMUP
    action = "map"

    known: int
    offset: int
