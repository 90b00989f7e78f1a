"""Builds the TLS context for connections to the DCS from the configured files."""

import ssl
from functools import partial
from pathlib import Path

from pgregent.common.adapters.tls_reload import (
    RenewingContext,
    load_pem,
    new_context,
    system_ca_file,
)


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
    expected = "PEM" if password is None else "PEM, and key_password if the key is encrypted"

    def make() -> ssl.SSLContext:
        context = new_context(verify=verify, system_cas=cacert is None)
        if cacert is not None:
            load_pem(section, partial(context.load_verify_locations, cacert), "PEM", cacert=cacert)
        if cert is not None:
            # With None as the password, OpenSSL would prompt for one on the terminal.
            load = partial(context.load_cert_chain, cert, key, password or "")
            load_pem(section, load, expected, cert=cert, key=key)
        return context

    return RenewingContext(make, (cacert or system_ca_file(), cert, key))
