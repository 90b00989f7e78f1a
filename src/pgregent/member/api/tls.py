"""TLS contexts for the agent's port, and for connections to other agents."""

import ssl
from functools import partial
from pathlib import Path

from pgregent.common.adapters.tls_reload import (
    RenewingContext,
    load_pem,
    new_context,
    system_ca_file,
)
from pgregent.core.errors import Refused
from pgregent.member.config.sections.rest import Ctl, RestSecurity

_CERTIFICATE = "a PEM certificate and its key, with keyfile_password if the key is encrypted"


def server_context(restapi: RestSecurity) -> RenewingContext | None:
    """Return the TLS context of the agent's port; None without restapi.certfile. Raises Refused."""
    if restapi.certfile is None:
        return None
    files = (restapi.certfile, restapi.keyfile, restapi.cafile)
    return RenewingContext(partial(_server_context, restapi), files)


def _server_context(restapi: RestSecurity) -> ssl.SSLContext:
    context = new_context(server=True)
    if restapi.verify_client != "none":
        # With TLS 1.2, `optional` rejects certificates from unknown CAs during the handshake.
        required = restapi.verify_client == "required"
        context.verify_mode = ssl.CERT_REQUIRED if required else ssl.CERT_OPTIONAL
    if restapi.cafile is not None:
        _load_ca_file(context, "restapi", "cafile", restapi.cafile)
    if restapi.ciphers is not None:
        try:
            context.set_ciphers(restapi.ciphers)
        except ssl.SSLError:
            raise Refused(
                f"restapi.ciphers: found {restapi.ciphers!r}, expected a cipher list that `openssl "
                "ciphers LIST` accepts"
            ) from None
    _load_certificate(context, restapi, "restapi")
    return context


def client_context(restapi: RestSecurity, ctl: Ctl) -> RenewingContext | None:
    """Return the TLS context for other agents' ports; None without restapi.certfile. Raises
    Refused.

    The client certificate is ctl.certfile if that is set, and otherwise restapi.certfile.
    """
    if restapi.certfile is None:
        return None
    own = restapi if ctl.certfile is None else ctl
    files = (own.certfile, own.keyfile, ctl.cacert or restapi.cafile, system_ca_file())
    return RenewingContext(partial(_client_context, restapi, ctl), files)


def anonymous_context(restapi: RestSecurity, ctl: Ctl, *, system_cas: bool) -> ssl.SSLContext:
    """Return a context for agents' ports that has no client certificate. Raises Refused."""
    context = new_context(verify=not ctl.insecure, system_cas=system_cas)
    if ctl.insecure:
        return context
    if ctl.cacert is not None:
        _load_ca_file(context, "ctl", "cacert", ctl.cacert)
    elif restapi.cafile is not None:
        _load_ca_file(context, "restapi", "cafile", restapi.cafile)
    return context


def _client_context(restapi: RestSecurity, ctl: Ctl) -> ssl.SSLContext:
    context = anonymous_context(restapi, ctl, system_cas=True)
    if ctl.certfile is not None:
        _load_certificate(context, ctl, "ctl")
    else:
        _load_certificate(context, restapi, "restapi")
    return context


def _load_certificate(context: ssl.SSLContext, own: RestSecurity | Ctl, section: str) -> None:
    """Load the section's certificate and key. Raises Refused."""
    assert own.certfile is not None
    password = own.keyfile_password.get_secret_value() if own.keyfile_password is not None else ""
    # Always pass a password: otherwise OpenSSL would prompt for one on the terminal.
    load = partial(context.load_cert_chain, own.certfile, own.keyfile, password)
    load_pem(section, load, _CERTIFICATE, certfile=own.certfile, keyfile=own.keyfile)


def _load_ca_file(context: ssl.SSLContext, section: str, key: str, path: Path) -> None:
    load_pem(section, partial(context.load_verify_locations, path), "PEM", **{key: path})
