"""A release's passwords and CA: those that its values name, and those that its pods use.

The pods mount the Secrets RELEASE-active-*, which only the update Job writes. So a changed Secret
of the user reaches no pod until the Job introduces it, in an order that keeps the members together.
"""

import secrets
from collections.abc import Collection, Mapping

from pgregent.core.errors import Refused, Unavailable
from pgregent.kubernetes import authority
from pgregent.kubernetes.authority import Files
from pgregent.kubernetes.chart_values import ChartValues
from pgregent.kubernetes.release import Release

PASSWORDS = ("superuser", "replication", "restapi", "key")
CA = ("ca.crt", "tls.crt", "tls.key")
UNFINISHED = "unfinished"
"""A key of the active Secrets that is not empty while the roles may have earlier passwords."""
_ACTIVE = {
    "active-passwords": ("superuser", "replication", "restapi", UNFINISHED),
    "active-client": ("ca.crt", "key"),
    "active-ca": ("tls.crt", "tls.key"),
}
"""There are three, because a container that mounts one sees all of its keys."""
_NOT_FROM_GIT = {
    "argocd.argoproj.io/compare-options": "IgnoreExtraneous",
    "argocd.argoproj.io/sync-options": "Prune=false",
}


class SecretStore:
    """`wanted` and `active` have the keys PASSWORDS and CA. Methods raise Refused, Unavailable."""

    def __init__(self, release: Release, values: ChartValues) -> None:
        """Read the Secrets, and create those that are missing."""
        self._release = release
        self._values = values
        found: dict[str, bytes] = {}
        for suffix in _ACTIVE:
            found |= release.api.secret(f"{release.name}-{suffix}") or {}
        self.wanted = {
            **self._read("passwords", values.passwords, PASSWORDS, found),
            **self._read("ca", values.ca, CA, found),
        }
        self.active: Files = found
        self.activate({UNFINISHED: b"", **self.wanted, **found})

    def activate(self, changes: Files) -> None:
        """Store these keys in the active Secrets. Kubelet takes up to a minute to pass them on."""
        for suffix, keys in _ACTIVE.items():
            data = {key: changes[key] if key in changes else self.active[key] for key in keys}
            if data != {key: self.active.get(key) for key in keys}:
                self._write(suffix, data, {})
        self.active = {**self.active, **changes}
        self._release.credentials.replace(self.active)

    def differs(self, keys: Collection[str]) -> bool:
        return any(self.wanted[key] != self.active[key] for key in keys)

    def _read(self, suffix: str, given: str, keys: Collection[str], active: Files) -> Files:
        name = given or f"{self._release.name}-{suffix}"
        data = self._release.api.secret(name)
        if data is None and (given or not self._values.job_suffix):
            raise Unavailable(f"Secret {name}", "does not exist")
        if data is None:
            data = {**self._generate(suffix), **{k: active[k] for k in keys if k in active}}
            kind = {"type": "kubernetes.io/tls"} if suffix == "ca" else {}
            self._write(suffix, data, {"immutable": True, **kind})
        if missing := [key for key in keys if not data.get(key, b"").strip()]:
            raise Refused(f"Secret {name}: {missing[0]} is missing or empty; add this key")
        return {key: data[key] for key in keys}

    def _generate(self, suffix: str) -> Files:
        if suffix == "ca":
            return authority.create(self._release.name)
        return {key: secrets.token_hex(16).encode() for key in PASSWORDS}

    def _write(self, suffix: str, data: Files, more: Mapping[str, object]) -> None:
        metadata = {
            "name": f"{self._release.name}-{suffix}",
            "labels": {**self._values.labels, **self._release.labels("member")},
            "annotations": _NOT_FROM_GIT,
        }
        self._release.api.apply_secret(metadata, data, more)
