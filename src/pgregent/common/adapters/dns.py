"""Resolves host names and caches their last known addresses, for all connections of a process.

A look-up can take many seconds and cannot be interrupted. So each runs in its own thread, at most
one per name, and continues after its caller has timed out: the next caller gets the result.
"""

import asyncio
import ipaddress
import socket
import ssl
import threading
import time
from collections.abc import Iterable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache

FIRST_LOOKUP_S = 6.0
"""Seconds to wait for the first look-up of a name. An unreachable DNS server costs five."""
REFRESH_WAIT_S = 0.05
"""Seconds to wait for a later look-up, before the last known addresses are used."""
FRESH_S = 1.0
"""Seconds for which an answer is used without another look-up."""
PREFETCHED_S = 10.0
"""Seconds after which `prefetch` looks a known name up again."""
PREFETCH_EVERY_S = 2.0


@dataclass(frozen=True, slots=True)
class _Answer:
    """The result of a look-up. After an `error`, `addresses` are those of an earlier one.
    `withdrawn` is True if DNS has since reported that the name does not exist."""

    at: float
    addresses: tuple[str, ...]
    error: OSError | None = None
    withdrawn: bool = False


class _Name:
    """One host name. Its thread only replaces `answer`."""

    def __init__(self, host: str) -> None:
        self._host = host
        self._running: Future[None] | None = None
        self._began = 0.0
        self.answer: _Answer | None = None

    def look_up(self) -> Future[None]:
        """Return the look-up in progress, or start a new one."""
        if self._running is None or self._running.done():
            done = Future[None]()
            done.set_running_or_notify_cancel()  # No waiter can cancel it for the others.
            # A daemon thread: the process must be able to exit while DNS does not respond.
            thread = threading.Thread(
                target=self._resolve, args=(done,), name="look-up", daemon=True
            )
            try:
                thread.start()
            except RuntimeError:  # No threads are left: the last answer stays.
                done.set_result(None)
            self._running = done
            self._began = time.monotonic()
        return self._running

    async def refresh(self, first_s: float) -> None:
        """Look the name up unless the answer is fresh. Waits only briefly if one is cached."""
        known = self.answer
        if known is not None and known.error is None and time.monotonic() - known.at < FRESH_S:
            return
        done = self.look_up()
        left = self._began + (first_s if known is None else REFRESH_WAIT_S) - time.monotonic()
        if left > 0:
            with suppress(TimeoutError):
                async with asyncio.timeout(left):
                    await asyncio.wrap_future(done)

    def _resolve(self, done: Future[None]) -> None:
        before = self.answer or _Answer(0.0, ())
        try:
            found = socket.getaddrinfo(self._host, None, type=socket.SOCK_STREAM)
            self.answer = _Answer(time.monotonic(), tuple({_text(f[4]): None for f in found}))
        except (OSError, ValueError) as error:
            why = error if isinstance(error, OSError) else OSError(f"not a host name: {error}")
            withdrawn = before.withdrawn or why.errno in (socket.EAI_NONAME, socket.EAI_NODATA)
            self.answer = _Answer(time.monotonic(), before.addresses, why, withdrawn)
        finally:
            done.set_result(None)


_names: dict[str, _Name] = {}


async def addresses(
    host: str, *, first_s: float = FIRST_LOOKUP_S, strict: bool = False
) -> tuple[str, ...]:
    """Return at least one address of a host: the last known ones while DNS is slow or failing. With
    `strict`, a name that no longer exists is an error. Waits up to `first_s` seconds for the first
    look-up of the name. Raises OSError."""
    if is_address(host):
        return (host,)
    name = _name(host)
    await name.refresh(first_s)
    answer = name.answer
    if answer is not None and answer.addresses and not (strict and answer.withdrawn):
        return answer.addresses
    if answer is not None and answer.error is not None:
        raise socket.gaierror(*answer.error.args)
    raise socket.gaierror(socket.EAI_AGAIN, f"DNS has not answered for {host} yet")


async def resolve_first(hosts: Iterable[str]) -> None:
    """Wait for the first look-up of these hosts, so that it does not count against a timeout."""
    new = (_name(host) for host in hosts if not is_address(host))
    await asyncio.gather(*(name.refresh(FIRST_LOOKUP_S) for name in new if name.answer is None))


def prefetch(hosts: Iterable[str]) -> None:
    """Begin to look up the hosts without a recent answer: they may be needed without delay."""
    for name in (_name(host) for host in hosts if host and not is_address(host)):
        known = name.answer
        if known is None or not known.addresses or time.monotonic() - known.at > PREFETCHED_S:
            name.look_up()


async def open_connection(
    host: str, port: int, tls: ssl.SSLContext | None = None
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect to the first of the host's addresses that accepts. Raises OSError, which is a
    ConnectionError only if all of them refuse."""
    errors: list[OSError] = []
    name = None if tls is None else host
    for address in await addresses(host):
        try:
            return await asyncio.open_connection(address, port, ssl=tls, server_hostname=name)
        except OSError as error:
            errors.append(error)
    raise next((error for error in errors if not isinstance(error, ConnectionError)), errors[0])


def is_this_host(host: str) -> bool:
    """Whether a known address of the host is one of this machine. Neither waits nor sends."""
    answer = _Answer(0.0, (host,)) if is_address(host) else _name(host).answer
    return answer is not None and any(map(_is_own, answer.addresses))


def _is_own(address: str) -> bool:
    # Not by binding to it: with ip_nonlocal_bind, as for a virtual IP, that always succeeds.
    with suppress(OSError), socket.socket(family(address), socket.SOCK_DGRAM) as route:
        route.connect((address, 9))
        source = ipaddress.ip_address(route.getsockname()[0])
        return source.is_loopback or source == ipaddress.ip_address(address.partition("%")[0])
    return False


def family(address: str) -> socket.AddressFamily:
    """Return the address family of a result of `addresses`."""
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def _name(host: str) -> _Name:
    return _names.get(host) or _names.setdefault(host, _Name(host))


@lru_cache(maxsize=256)
def is_address(host: str) -> bool:
    """Whether the text is an IP address, not a host name."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def _text(found: Sequence[object]) -> str:
    """Return the address in a getaddrinfo result; a link-local one includes its interface."""
    address = found[0]
    scope = found[3:]
    return f"{address}%{scope[0]}" if any(scope) else str(address)
