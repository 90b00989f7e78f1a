"""TLS contexts for the agent's port, and for connections to other agents."""

import ssl
from functools import partial
from pathlib import Path

from pgregent.adapters.tls_reload import RenewingContext, system_ca_file
from pgregent.config.sections.rest import Ctl, RestSecurity
from pgregent.core.errors import Refused


def server_context(restapi: RestSecurity) -> RenewingContext | None:
    """Return the TLS context of the agent's port; None without restapi.certfile. Raises Refused."""
    if restapi.certfile is None:
        return None
    files = (restapi.certfile, restapi.keyfile, restapi.cafile)
    return RenewingContext(partial(_server_context, restapi), files)


def _server_context(restapi: RestSecurity) -> ssl.SSLContext:
    context = _default_context(ssl.Purpose.CLIENT_AUTH)
    if restapi.verify_client != "none":
        # With TLS 1.2, `optional` rejects certificates from unknown CAs during the handshake.
        required = restapi.verify_client == "required"
        context.verify_mode = ssl.CERT_REQUIRED if required else ssl.CERT_OPTIONAL
    if restapi.cafile is not None:
        _load_ca_file(context, restapi.cafile, "restapi.cafile")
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


def _client_context(restapi: RestSecurity, ctl: Ctl) -> ssl.SSLContext:
    context = _default_context(ssl.Purpose.SERVER_AUTH)
    if ctl.insecure:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif ctl.cacert is not None:
        _load_ca_file(context, ctl.cacert, "ctl.cacert")
    elif restapi.cafile is not None:
        _load_ca_file(context, restapi.cafile, "restapi.cafile")
    if ctl.certfile is not None:
        _load_certificate(context, ctl, "ctl")
    else:
        _load_certificate(context, restapi, "restapi")
    return context


def _default_context(purpose: ssl.Purpose) -> ssl.SSLContext:
    context = ssl.create_default_context(purpose)
    # Python 3.13 sets this flag, which rejects a CA without keyUsage, as `openssl req -x509`
    # creates them. All members must accept the same certificates, whatever their Python version.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def _load_certificate(context: ssl.SSLContext, own: RestSecurity | Ctl, section: str) -> None:
    """Load the section's certificate and key. Raises Refused."""
    assert own.certfile is not None
    password = own.keyfile_password.get_secret_value() if own.keyfile_password is not None else ""
    try:
        # Always pass a password: otherwise OpenSSL would prompt for one on the terminal.
        context.load_cert_chain(own.certfile, own.keyfile, password)
    except (OSError, ValueError) as error:
        files = f"{own.certfile} and {own.keyfile}" if own.keyfile else str(own.certfile)
        key = f"{section}.certfile" if own.keyfile is None else f"{section}.certfile, keyfile"
        raise Refused(
            f"{key}: could not load {files}: {_reason(error)}; expected a PEM certificate and its "
            "private key, with keyfile_password if the key is encrypted"
        ) from None


def _load_ca_file(context: ssl.SSLContext, path: Path, key: str) -> None:
    try:
        context.load_verify_locations(cafile=path)
    except (OSError, ValueError) as error:
        raise Refused(
            f"{key}: could not load {path}: {_reason(error)}; expected PEM certificates"
        ) from None


def _reason(error: Exception) -> str:
    if isinstance(error, ssl.SSLError):
        return (error.reason or "invalid content").lower().replace("_", " ")
    return error.strerror or str(error) if isinstance(error, OSError) else str(error)
