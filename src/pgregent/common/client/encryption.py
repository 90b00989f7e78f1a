"""Encrypts the answer to a private request with AES-GCM, under the key that has signed the request.

The associated data are the HTTP status, the path and the request's body, which has a nonce. So the
answer fits no other request. Release 0.7 uses only the body, and another key. The signed body says
which form its sender understands, so nobody on the way can obtain the older one from this release.
"""

import hmac
import secrets
from contextlib import suppress
from dataclasses import dataclass, field

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from pgregent.common.messages.signing import ASKS_FOR_STATUS

_NONCE_BYTES = 12


@dataclass(frozen=True, slots=True, kw_only=True)
class AnswerCipher:
    """For the answer with `status` to the body `request`, which was signed with `key`."""

    key: bytes = field(repr=False)
    path: str
    request: bytes
    status: int

    def encrypt(self, answer: bytes) -> bytes:
        is_current = self.request.endswith(ASKS_FOR_STATUS)
        cipher, associated = self._current_form() if is_current else self._older_form()
        nonce = secrets.token_bytes(_NONCE_BYTES)
        return nonce + cipher.encrypt(nonce, answer, associated)

    def decrypt(self, encrypted: bytes) -> bytes | None:
        """Return the answer; None if it was changed, or is that to another request."""
        for cipher, associated in (self._current_form(), self._older_form()):
            with suppress(InvalidTag, ValueError):
                nonce = encrypted[:_NONCE_BYTES]
                return cipher.decrypt(nonce, encrypted[_NONCE_BYTES:], associated)
        return None

    def _current_form(self) -> tuple[AESGCM, bytes]:
        associated = f"{self.status} {self.path}\0".encode() + self.request
        return self._cipher(b"pgregent answer v2"), associated

    def _older_form(self) -> tuple[AESGCM, bytes]:
        return self._cipher(b"pgregent answer v1"), self.request

    def _cipher(self, label: bytes) -> AESGCM:
        return AESGCM(hmac.digest(self.key, label, "sha256"))
