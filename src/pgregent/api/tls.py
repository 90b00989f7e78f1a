"""TLS on the agent's port, and towards the other agents' ports."""

import ssl
from functools import partial
from pathlib import Path

from pgregent.adapters.tls_reload import RenewingContext, system_authorities
from pgregent.config.sections.rest import Ctl, RestSecurity
from pgregent.core.errors import Refused


def server_context(restapi: RestSecurity) -> RenewingContext | None:
    """The TLS context of the agent's port; None without restapi.certfile. Raises Refused."""
    if restapi.certfile is None:
        return None
    files = (restapi.certfile, restapi.keyfile, restapi.cafile)
    return RenewingContext(partial(_server_context, restapi), files)


def _server_context(restapi: RestSecurity) -> ssl.SSLContext:
    context = _default_context(ssl.Purpose.CLIENT_AUTH)
    if restapi.verify_client != "none":
        # With TLS 1.2, `optional` refuses certificates of unknown authorities in the handshake.
        required = restapi.verify_client == "required"
        context.verify_mode = ssl.CERT_REQUIRED if required else ssl.CERT_OPTIONAL
    if restapi.cafile is not None:
        _load_authorities(context, restapi.cafile, "restapi.cafile")
    if restapi.ciphers is not None:
        try:
            context.set_ciphers(restapi.ciphers)
        except ssl.SSLError:
            raise Refused(
                f"restapi.ciphers: found {restapi.ciphers!r}, expected a list of ciphers as "
                "`openssl ciphers LIST` takes it"
            ) from None
    _load_certificate(context, restapi, "restapi")
    return context


def client_context(restapi: RestSecurity, ctl: Ctl) -> RenewingContext | None:
    """The TLS context for other agents' ports; None without restapi.certfile. Raises Refused.

    An agent that asks for a client certificate gets this member's.
    """
    if restapi.certfile is None:
        return None
    own = restapi if ctl.certfile is None else ctl
    files = (own.certfile, own.keyfile, ctl.cacert or restapi.cafile, system_authorities())
    return RenewingContext(partial(_client_context, restapi, ctl), files)


def _client_context(restapi: RestSecurity, ctl: Ctl) -> ssl.SSLContext:
    context = _default_context(ssl.Purpose.SERVER_AUTH)
    if ctl.insecure:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif ctl.cacert is not None:
        _load_authorities(context, ctl.cacert, "ctl.cacert")
    elif restapi.cafile is not None:
        _load_authorities(context, restapi.cafile, "restapi.cafile")
    if ctl.certfile is not None:
        _load_certificate(context, ctl, "ctl")
    else:
        _load_certificate(context, restapi, "restapi")
    return context


def _default_context(purpose: ssl.Purpose) -> ssl.SSLContext:
    context = ssl.create_default_context(purpose)
    # Set since Python 3.13, it refuses an authority without keyUsage, as `openssl req -x509` makes
    # them. Members have to accept the same certificates, whichever Python runs them.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def _load_certificate(context: ssl.SSLContext, own: RestSecurity | Ctl, section: str) -> None:
    """Load the section's certificate and key. Raises Refused."""
    assert own.certfile is not None
    password = own.keyfile_password.get_secret_value() if own.keyfile_password is not None else ""
    try:
        # Never without a password: OpenSSL would ask for one at the terminal.
        context.load_cert_chain(own.certfile, own.keyfile, password)
    except (OSError, ValueError) as error:
        files = f"{own.certfile} and {own.keyfile}" if own.keyfile else str(own.certfile)
        key = f"{section}.certfile" if own.keyfile is None else f"{section}.certfile, keyfile"
        raise Refused(
            f"{key}: cannot use {files}: {_why(error)}; expected a certificate in PEM with its "
            "private key, which keyfile_password opens if it is encrypted"
        ) from None


def _load_authorities(context: ssl.SSLContext, path: Path, key: str) -> None:
    try:
        context.load_verify_locations(cafile=path)
    except (OSError, ValueError) as error:
        raise Refused(
            f"{key}: cannot use {path}: {_why(error)}; expected certificates in PEM"
        ) from None


def _why(error: Exception) -> str:
    if isinstance(error, ssl.SSLError):
        return (error.reason or "not what was expected").lower().replace("_", " ")
    return error.strerror or str(error) if isinstance(error, OSError) else str(error)
