"""Encrypts the answer to a private request with AES-GCM, under the key that has signed the request.

The request's body is the associated data, so the answer fits no other request.
"""

import hmac
import secrets

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

_LABEL = b"pgregent answer v1"
_NONCE_BYTES = 12


def encrypt(key: bytes, answer: bytes, *, request: bytes) -> bytes:
    nonce = secrets.token_bytes(_NONCE_BYTES)
    return nonce + _cipher(key).encrypt(nonce, answer, request)


def decrypt(key: bytes, encrypted: bytes, *, request: bytes) -> bytes | None:
    """Return the answer; None if it was changed, or is that to another request."""
    try:
        return _cipher(key).decrypt(encrypted[:_NONCE_BYTES], encrypted[_NONCE_BYTES:], request)
    except (InvalidTag, ValueError):
        return None


def _cipher(key: bytes) -> AESGCM:
    return AESGCM(hmac.digest(key, _LABEL, "sha256"))
