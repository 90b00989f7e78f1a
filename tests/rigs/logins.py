"""Lowers the CPU time of logins, for tests that log in very often."""

import hashlib
import hmac
import os
from base64 import b64encode


def cheap_verifier(password: str) -> str:
    """Return a SCRAM verifier with one iteration, which PostgreSQL stores as it is. The usual 4096
    iterations take half of a login's CPU time. Logins still need the password."""
    salt = os.urandom(16)
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, 1)
    stored_key = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    parts = (salt, stored_key, hmac.digest(salted, b"Server Key", "sha256"))
    return "SCRAM-SHA-256$1:{}${}:{}".format(*(b64encode(part).decode() for part in parts))
