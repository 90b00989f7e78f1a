"""Signed requests: they carry a MAC over path and body, made with the cluster's key.

Replaying a captured request has no effect. Each request names the term, register, configuration
version, server start, incarnation, restore or schedule count that it applies to, and is rejected
once that has changed. Only a reload, the check of an upgrade, the preparation of a restore, and
reads can be repeated, which changes no data in use. A backup needs a ticket that is valid once.
"""

import hmac
import json
import secrets

from pgregent.common.messages.json_format import write_request
from pgregent.common.messages.request import Request
from pgregent.common.ports.keyring import Key, accepted

_paths: list[str] = []


def _signed(path: str) -> str:
    """Declare the path of a signed request."""
    _paths.append(path)
    return path


SWITCHOVER = _signed("/pgregent/switchover")
ACCEPT_LOSS = _signed("/pgregent/accept-loss")
ACCEPT_STORAGE = _signed("/pgregent/accept-storage")
TRUST_DISKS = _signed("/pgregent/trust-disks")
REMOVE = _signed("/pgregent/remove")
RECREATE_REGISTER = _signed("/pgregent/restore-dcs")
RESTORE = _signed("/pgregent/restore")
BACKUP = _signed("/pgregent/backup")
CLAIM_ARCHIVE = _signed("/pgregent/claim-archive")
SHOW_CONFIG = _signed("/pgregent/show-config")
EDIT_CONFIG = _signed("/pgregent/edit-config")
RELOAD = _signed("/pgregent/reload")
UNAPPLIED = _signed("/pgregent/unapplied-settings")
RESTART = _signed("/pgregent/restart")
REINITIALIZE = _signed("/pgregent/reinitialize")
SCHEDULE = _signed("/pgregent/schedule")
WAL = _signed("/pgregent/wal")
DRILL = _signed("/pgregent/drill")
PROMOTION = _signed("/pgregent/promotion")
REPLACEMENT = _signed("/pgregent/replacement")
SECOND_SITE = _signed("/pgregent/second-site")
INCIDENTS = _signed("/pgregent/incidents")
ISOLATION = _signed("/pgregent/isolation")
SWITCH_CLUSTER = _signed("/pgregent/switch-cluster")
RESET_DAMPING = _signed("/pgregent/reset-damping")
FACTS = _signed("/pgregent/facts")
REGULAR_FACTS = _signed("/pgregent/regular-facts")
UNLOGGED_TABLES = _signed("/pgregent/unlogged-tables")
KEEP_ROLE = _signed("/pgregent/keep-role")
RUNNING_WORK = _signed("/pgregent/running-work")
SETUP = _signed("/pgregent/setup")
ORIGINALS = _signed("/pgregent/original-settings")
READINESS = _signed("/pgregent/upstream-readiness")
PROBES = _signed("/pgregent/probes")
HAS_PASSWORD = _signed("/pgregent/has-password")
UPGRADE = _signed("/pgregent/upgrade")
UPGRADE_CHECK = _signed("/pgregent/upgrade-check")
UPGRADE_FILES = _signed("/pgregent/upgrade-files")
BIN_DIR = _signed("/pgregent/bin-dir")
WARMUP = _signed("/pgregent/warmup")
REPORT = _signed("/pgregent/report")
PROVE_KEY = _signed("/pgregent/prove-key")
SIGNED = frozenset(_paths)
"""The paths of all signed requests."""

HEADER = "Pgregent-MAC"
ENCRYPTED_HEADER = "Pgregent-Encrypted"
"""Marks a response whose body is encrypted."""
ASKS_FOR_ENCRYPTION = b"\t\r\t"
"""Ends the body of a private request. A header is not signed, so an eavesdropper could repeat the
request without it."""
ASKS_FOR_STATUS = b"\r" + ASKS_FOR_ENCRYPTION
"""The same, for an answer that is also bound to its path and HTTP status. An agent of release 0.7
sees only `ASKS_FOR_ENCRYPTION` in it."""
_NONCE_BITS = 128
_LABEL = b"pgregent request v1\0"


def sign(key: Key, path: str, body: bytes) -> str:
    """Return the value of the header Pgregent-MAC for this request."""
    message = _LABEL + path.encode() + b"\0" + body
    return hmac.digest(accepted(key)[0], message, "sha256").hex()


def sign_request(key: Key, request: Request[object]) -> tuple[bytes, dict[str, str]]:
    """Return the body and the headers to POST to the request's path."""
    body = json.dumps(write_request(request)).encode()
    if request.is_private:
        body += _make_nonce() + ASKS_FOR_STATUS
    return body, {HEADER: sign(key, request.path, body)}


def _make_nonce() -> bytes:
    """Return random white space, which makes a body unique. An agent of release 0.7 binds its
    answer to the whole body too, but would refuse an unknown field."""
    bits = f"{secrets.randbits(_NONCE_BITS):0{_NONCE_BITS}b}"
    return bits.replace("0", " ").replace("1", "\t").encode()


def is_signed(key: Key, path: str, body: bytes, header: str) -> bool:
    """True if the header proves that the sender holds the key."""
    return signing_key(key, path, body, header) is not None


def signing_key(key: Key, path: str, body: bytes, header: str) -> bytes | None:
    """Return the accepted key with which the header was made, if there is one."""
    given = header.encode(errors="replace")

    def signs(one: bytes) -> bool:
        return hmac.compare_digest(sign(one, path, body).encode(), given)

    return next(filter(signs, accepted(key)), None)
