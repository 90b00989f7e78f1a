"""Derives the agents' keys from the secrets of a configuration file.

Backup tools know the replication password, so by itself it only gives the watcher's key.
"""

import hashlib

from pgregent.common.adapters.peers.auth import derive_key
from pgregent.common.ports.keyring import AgentKeys, Secrets

_ITERATIONS = 4096
"""As in SCRAM: a signature tells an eavesdropper no more about the password than a login does."""


def derive_keys(secrets: Secrets) -> AgentKeys:
    """Return the keys of pgregent.key, or else those of the roles' passwords."""
    if secrets.key:
        key = derive_key(secrets.key, secrets.scope)
        return AgentKeys(member=key, watcher=key)
    watcher = derive_key(secrets.replication, secrets.scope)
    if not secrets.superuser:
        return AgentKeys.weak(watcher)
    member = hashlib.pbkdf2_hmac("sha256", secrets.superuser.encode(), watcher, _ITERATIONS)
    return AgentKeys(member=member, watcher=watcher)
