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

SWITCHOVER = "/pgregent/switchover"
ACCEPT_LOSS = "/pgregent/accept-loss"
ACCEPT_STORAGE = "/pgregent/accept-storage"
TRUST_DISKS = "/pgregent/trust-disks"
REMOVE = "/pgregent/remove"
RECREATE_REGISTER = "/pgregent/restore-dcs"
RESTORE = "/pgregent/restore"
BACKUP = "/pgregent/backup"
CLAIM_ARCHIVE = "/pgregent/claim-archive"
SHOW_CONFIG = "/pgregent/show-config"
EDIT_CONFIG = "/pgregent/edit-config"
RELOAD = "/pgregent/reload"
UNAPPLIED = "/pgregent/unapplied-settings"
RESTART = "/pgregent/restart"
REINITIALIZE = "/pgregent/reinitialize"
SCHEDULE = "/pgregent/schedule"
WAL = "/pgregent/wal"
DRILL = "/pgregent/drill"
PROMOTION = "/pgregent/promotion"
REPLACEMENT = "/pgregent/replacement"
SECOND_SITE = "/pgregent/second-site"
INCIDENTS = "/pgregent/incidents"
ISOLATION = "/pgregent/isolation"
SWITCH_CLUSTER = "/pgregent/switch-cluster"
RESET_DAMPING = "/pgregent/reset-damping"
FACTS = "/pgregent/facts"
REGULAR_FACTS = "/pgregent/regular-facts"
UNLOGGED_TABLES = "/pgregent/unlogged-tables"
KEEP_ROLE = "/pgregent/keep-role"
RUNNING_WORK = "/pgregent/running-work"
SETUP = "/pgregent/setup"
ORIGINALS = "/pgregent/original-settings"
READINESS = "/pgregent/upstream-readiness"
PROBES = "/pgregent/probes"
HAS_PASSWORD = "/pgregent/has-password"
UPGRADE = "/pgregent/upgrade"
UPGRADE_CHECK = "/pgregent/upgrade-check"
UPGRADE_FILES = "/pgregent/upgrade-files"
BIN_DIR = "/pgregent/bin-dir"
WARMUP = "/pgregent/warmup"
REPORT = "/pgregent/report"
PROVE_KEY = "/pgregent/prove-key"
SIGNED = frozenset(
    {SWITCHOVER, ACCEPT_LOSS, REMOVE, RECREATE_REGISTER, SHOW_CONFIG, EDIT_CONFIG, RELOAD, RESTART}
    | {REINITIALIZE, SCHEDULE, WAL, DRILL, FACTS, PROBES, UNLOGGED_TABLES, HAS_PASSWORD}
    | {UPGRADE, UPGRADE_CHECK, UPGRADE_FILES, BIN_DIR, RESET_DAMPING, RESTORE, BACKUP, UNAPPLIED}
    | {ACCEPT_STORAGE, TRUST_DISKS, REGULAR_FACTS, CLAIM_ARCHIVE, WARMUP, PROMOTION, REPORT}
    | {PROVE_KEY, ISOLATION, REPLACEMENT, SECOND_SITE, SWITCH_CLUSTER}
    | {INCIDENTS, SETUP, ORIGINALS, READINESS, KEEP_ROLE, RUNNING_WORK}
)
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
