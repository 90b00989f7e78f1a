"""Creates all TLS contexts, and renews them when their files change."""

import logging
import math
import os
import ssl
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Self

from pgregent.core.errors import Refused

log = logging.getLogger("pgregent")

RETRY_S = 60.0
"""Seconds after which unusable files are tried again, even if they have not changed."""

Stamp = tuple[int, int, int, int] | None
"""Inode, size, mtime and ctime, in nanoseconds; None for a missing file."""


def new_context(
    *, server: bool = False, verify: bool = True, system_cas: bool = False
) -> ssl.SSLContext:
    """Return a context that accepts the certificates that operators commonly have.

    Python's default context rejects a CA without keyUsage, as `openssl req -x509`
    creates it, and accepts an intermediate CA without its root. This context accepts both.
    """
    logging.getLogger("asyncio").addFilter(_is_worth_logging)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif system_cas:
        context.load_default_certs()
    return context


def _is_worth_logging(record: logging.LogRecord) -> bool:
    """False for the traceback that uvloop logs if a timeout closes a connection just as its
    handshake ends. The caller reports the timeout."""
    is_closed = record.exc_info and str(record.exc_info[1]).endswith("the handler is closed")
    return not (is_closed and str(record.msg).startswith("Fatal error on SSL protocol"))


class RenewingContext(ssl.SSLContext):
    """Delegates each connection to a context from `make`, rebuilt when one of `files` changes.

    `make` reads the files, and raises Refused. Rebuilding is necessary because OpenSSL can neither
    remove a CA from a context nor undo loading a certificate whose key does not match. This
    object's own settings have no effect.
    """

    def __new__(cls, make: Callable[[], ssl.SSLContext], files: Iterable[Path | None]) -> Self:
        return super().__new__(cls, ssl.PROTOCOL_TLS_CLIENT)

    def __init__(self, make: Callable[[], ssl.SSLContext], files: Iterable[Path | None]) -> None:
        """Make the first context. Raises Refused."""
        self._make = make
        self._files = [file for file in files if file is not None]
        self._tried = self._stamps()
        self._current = make()
        self._retry_at = math.inf

    def renew(self) -> None:
        """Read the files now. Raises Refused, and then keeps the previous context."""
        self._tried = self._stamps()
        self._retry_at = time.monotonic() + RETRY_S
        self._current = self._make()
        self._retry_at = math.inf

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        """Wrap a new connection of an event loop."""
        return self._newest().wrap_bio(*arguments, **options)

    def wrap_socket(self, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        """Wrap a new connection of a blocking client."""
        return self._newest().wrap_socket(*arguments, **options)

    def _newest(self) -> ssl.SSLContext:
        if self._stamps() != self._tried or time.monotonic() > self._retry_at:
            try:
                self.renew()
            except Refused as refused:
                log.warning(
                    "could not load the changed certificate files, keeping the previous ones: %s",
                    refused,
                )
        return self._current

    def _stamps(self) -> list[Stamp]:
        return [stamp(file) for file in self._files]


def system_ca_file() -> Path | None:
    """Return the system's CA file, if there is one."""
    found = ssl.get_default_verify_paths().cafile
    return Path(found) if found else None


def stamp(file: Path) -> Stamp:
    """Return a value that changes when the file is written or replaced."""
    try:
        found = os.stat(file)
    except OSError:
        return None
    return found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns


def load_pem(section: str, load: Callable[[], object], expected: str, **files: Path | None) -> None:
    """Call `load`, which reads `files`, given by their keys in this section of the configuration.
    Raises Refused."""
    paths = {name: path for name, path in files.items() if path is not None}
    for name, path in paths.items():
        try:
            path.open("rb").close()
        except OSError as error:
            raise Refused(
                f"{section}.{name}: could not read {path}: {error.strerror}; specify a PEM file "
                "that the agent's user can read",
                "unreadable_file",
            ) from None
    try:
        load()
    except (OSError, ValueError) as error:
        reason = (getattr(error, "reason", None) or "invalid content").lower().replace("_", " ")
        names = " and ".join(paths)
        where = " and ".join(map(str, paths.values()))
        why = f"{section}.{names}: could not load {where}: {reason}; expected {expected}"
        raise Refused(why, "invalid_pem") from None
