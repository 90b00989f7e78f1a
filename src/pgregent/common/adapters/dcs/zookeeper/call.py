"""Requests to ZooKeeper, and the meaning of the server's errors."""

import asyncio
import posixpath
import time
from operator import methodcaller
from typing import Any, cast

from kazoo.exceptions import (  # pyright: ignore[reportMissingTypeStubs]
    BadVersionError,
    InvalidACLError,
    NoAuthError,
    NodeExistsError,
    NoNodeError,
    QuotaExceededError,
    RolledBackError,
    RuntimeInconsistency,
    ThrottledOpError,
)

from pgregent.common.adapters.dcs.network import Call, OutcomeUnknown
from pgregent.common.adapters.dcs.zookeeper.connection import Answer, Client, Link, Request
from pgregent.core.errors import Unavailable

# Errors after which the server has changed nothing. Those in REJECTED do not depend on the contents
# of the keys.
REJECTED = (InvalidACLError, NoAuthError, QuotaExceededError, ThrottledOpError)
NO_EFFECT = (BadVersionError, NodeExistsError, NoNodeError, *REJECTED)


async def send(call: Call[Link], *requests: Request) -> list[Answer]:
    """Send all requests, and return for each kazoo's result or an error in NO_EFFECT.

    Raises OutcomeUnknown if a reply is missing, and ends a connection that misses the deadline.
    """
    asked_at = time.monotonic()
    futures = [call.link.send(request) for request in requests]
    if futures:
        await asyncio.wait(futures, timeout=max(0.0, call.deadline - asked_at))
        call.link.limit.note_response(asked_at)
    if not all(future.done() for future in futures):
        call.link.end(f"no answer within {call.link.limit.seconds:.2g} s")
        raise OutcomeUnknown(call.link.why)
    answers = [future.result() for future in futures]
    for answer in answers:
        for part in results_of(answer):
            if isinstance(part, Exception) and not isinstance(part, NO_EFFECT):
                raise OutcomeUnknown(f"{type(part).__name__}, {call.link.why}")
    return answers


def results_of(answer: Answer) -> list[Any]:
    """Return a transaction's results; if it failed, only the errors that caused the failure."""
    if not isinstance(answer, list):
        return [answer]
    parts = cast(list[Any], answer)
    failed = [p for p in parts if isinstance(p, Exception)]
    reasons = [p for p in failed if not isinstance(p, RolledBackError | RuntimeInconsistency)]
    return reasons or failed or parts


def check_answer(answer: Answer, path: str) -> Any:
    """Return the answer, or raise Unavailable if it is an error."""
    match answer:
        case NoAuthError():
            reason = f"permission denied for {path}: check zookeeper.auth_data and the znode's ACL"
        case InvalidACLError():
            reason = f"ZooKeeper rejected the ACL for {path}: check zookeeper.set_acls"
        case QuotaExceededError():
            reason = f"{path} is over a hard quota in ZooKeeper: raise it with setquota"
        case ThrottledOpError():
            reason = f"ZooKeeper is overloaded and rejected the request for {path}"
        case Exception():
            reason = f"ZooKeeper request for {path} failed: {type(answer).__name__}"
        case _:
            return answer
    raise Unavailable("dcs", reason)


def transaction(*steps: methodcaller) -> Request:
    """Return the request that runs all these calls of kazoo's transaction, or none."""

    def request(client: Client) -> Any:
        together = client.transaction()
        for step in steps:
            step(together)
        return together.commit_async()

    return request


def create_request(path: str, value: bytes | None) -> Request:
    return lambda client: client.create_async(path, value)


def data_request(path: str) -> Request:
    """Return the request that reads the znode's data and stat."""
    return lambda client: client.get_async(path)


def parents(key: str) -> list[str]:
    """Return the paths above the key, the highest first."""
    path = posixpath.dirname(key)
    paths = list[str]()
    while path != "/":
        paths.insert(0, path)
        path = posixpath.dirname(path)
    return paths
