"""Builds the TLS context for connections to the DCS from the configured files."""

import ssl
from collections.abc import Callable
from functools import partial
from pathlib import Path

from pgregent.adapters.tls_reload import RenewingContext, system_ca_file
from pgregent.core.errors import Refused


def client_context(
    section: str,
    cacert: Path | None,
    cert: Path | None,
    key: Path | None,
    *,
    password: str | None = None,
    verify: bool = True,
) -> ssl.SSLContext:
    """Return a context that reloads the PEM files when they change. Raises Refused.

    `section` names the configuration section in messages. Without `cacert`, the system's CAs are
    trusted. Without `key`, `cert` contains the key. `password` is None if the section has no
    key_password. `verify`: check the server's certificate and host name.
    """
    if key is not None and cert is None:
        raise Refused(f"{section}: found key without cert, expected both or neither")
    expected = "PEM" if password is None else "PEM, and key_password if the key is encrypted"

    def load(loader: Callable[[], object], **files: Path | None) -> None:
        paths = {name: path for name, path in files.items() if path is not None}
        for name, path in paths.items():
            try:
                path.open("rb").close()
            except OSError as error:
                raise Refused(
                    f"{section}.{name}: could not read {path}: {error.strerror}; specify a PEM "
                    "file that the agent's user can read"
                ) from None
        try:
            loader()
        except (OSError, ValueError) as error:
            reason = getattr(error, "reason", None) or type(error).__name__
            names, where = " and ".join(paths), " and ".join(map(str, paths.values()))
            raise Refused(
                f"{section}.{names}: could not load {where}: {reason}; expected {expected}"
            ) from None

    def make() -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if not verify:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        if cacert is None:
            context.load_default_certs(ssl.Purpose.SERVER_AUTH)
        else:
            load(partial(context.load_verify_locations, cacert), cacert=cacert)
        if cert is not None:
            # With None as the password, OpenSSL would prompt for one on the terminal.
            load(partial(context.load_cert_chain, cert, key, password or ""), cert=cert, key=key)
        return context

    return RenewingContext(make, (cacert or system_ca_file(), cert, key))
