"""The base class of the signed requests that commands and agents send to an agent.

A request is a frozen dataclass that names its path and the type of its answer. The command passes
it to `Target.ask` or `Client.ask`, and the agent serves it with `signed_route`.

To add an option, add a field with a default. It is sent only if it has another value, and an agent
that does not know it refuses the request. A new field of an answer needs a default too, because the
agents of the previous release leave it out.
"""

from dataclasses import dataclass
from typing import Any, ClassVar, get_args


@dataclass(frozen=True, kw_only=True)
class Request[A]:
    """A request whose answer has the type `A`. Requests that share a `path` differ in their
    `action`, which the JSON has as a field."""

    path: ClassVar[str]
    action: ClassVar[str] = ""
    unsigned_path: ClassVar[str] = ""
    """The route that answers the same request without a signature, to those who may use Patroni's
    routes; empty if there is none."""
    is_private: ClassVar[bool] = False
    """Whether the answer may have users' data or secrets, or must not be forged. It is then
    encrypted, and fits only this request."""

    @classmethod
    def answer_type(cls) -> type[A]:
        """Return the type in the brackets of the nearest base class that has one."""
        bases: tuple[Any, ...] = getattr(cls, "__orig_bases__", ())
        return get_args(bases[0])[0]


@dataclass(frozen=True, kw_only=True)
class Accepted:
    """The base class of answers with the HTTP status 202: the work goes on after the answer."""


@dataclass(frozen=True, kw_only=True)
class Started(Accepted):
    """The operation has begun. The agent's status tells how it ends."""

    begun: bool = True
    id: str = ""
    """Its ID in the status's `operations`. It is empty if the request leaves nothing to follow, and
    in the answers of release 0.7."""
