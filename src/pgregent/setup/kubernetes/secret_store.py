"""A release's passwords and CA: those that its values name, and those that its pods use.

The pods mount the Secrets RELEASE-active-*, which only the update Job writes. So a changed Secret
of the user reaches no pod until the Job introduces it, in an order that keeps the members together.

The members' CA is always a generated one. A user's CA expires and is renewed unattended, so it only
issues the certificates that clients get: see the chart's certificates.sh.
"""

import base64
import secrets
from collections.abc import Collection, Set

from pgregent.core.errors import Refused, Unavailable
from pgregent.setup.kubernetes import authority, protection, written_keys
from pgregent.setup.kubernetes.authority import Files
from pgregent.setup.kubernetes.chart_values import ChartValues
from pgregent.setup.kubernetes.release import Release

PASSWORDS = ("superuser", "replication", "restapi", "key")
CA = ("ca.crt", "tls.crt", "tls.key")
UNFINISHED = "unfinished"
"""A key of the active Secrets that is not empty while the roles may have earlier passwords."""
FORMER_STANZA = "former-stanza"
"""A key that is not empty once the cluster has archived under the release's name, as with charts up
to 0.4.0. That stanza stays its default, also after a time with another one, or without backups."""
WRITTEN_KEYS = "written-keys"
"""A key that lists the keys of the dynamic configuration that the chart wrote. Charts up to 0.6.0
kept no such list."""
PROXIES = "proxies"
"""A key that is "closed" unless the values keep the cluster open. Charts up to 0.7.0 lack it."""
AGENTS_CA = "agents-ca.crt"
"""The key of the application's Secret with the roots by which its sidecar trusts the agents."""
_NOTES = (UNFINISHED, FORMER_STANZA, WRITTEN_KEYS, PROXIES)
_ACTIVE = {
    "active-passwords": ("superuser", "replication", "restapi", *_NOTES),
    "active-client": ("ca.crt", "key"),
    "active-ca": ("tls.crt", "tls.key"),
}
"""There are three, because a container that mounts one sees all of its keys."""


class SecretStore:
    """`active` has the keys PASSWORDS and CA. Methods raise Refused, Unavailable."""

    def __init__(self, release: Release, values: ChartValues) -> None:
        """Read the Secrets, and create those that are missing."""
        self._release = release
        self._values = values
        found: dict[str, bytes] = {}
        for suffix in _ACTIVE:
            found |= release.api.secret(f"{release.name}-{suffix}") or {}
        self.passwords = self._read("passwords", values.passwords, PASSWORDS, found)
        named = self._read("ca", values.ca, CA, found)
        self.clients_ca: Files = named if values.ca else {}
        """tls.existingSecret, if it is set."""
        self.members_ca = named
        """The CA by which the agents, gates and Jobs trust each other."""
        if values.ca:
            self.members_ca = self._read("members-ca", "", CA, {})
        if values.server_certificate:
            self._read("", values.server_certificate, ("tls.crt", "tls.key"), {})
        self.active: Files = found
        first = {**dict.fromkeys(_NOTES, b""), **self.passwords, **named}
        self.activate({**first, **found, PROXIES: values.proxies.encode()})
        written = written_keys.decode(self.active[WRITTEN_KEYS])
        self.written = written_keys.keys_of(values.earlier_config) if written is None else written
        """The keys that the chart wrote before this update."""
        # Should this update fail, the next one would see its values as the earlier ones.
        # An installation has no earlier ones, and its pods create the cluster even if it fails.
        if self.written:
            self.record_written(self.written)

    def record_written(self, keys: Set[written_keys.Key]) -> None:
        self.activate({WRITTEN_KEYS: written_keys.encode(keys)})

    @property
    def ca_for_any_pod(self) -> Files:
        """The members' CA while there may be pods that show its certificates to clients too."""
        if self._values.server_certificate:
            return {key: self.active[key] for key in CA}
        is_separate = self.active["tls.key"] == self.members_ca["tls.key"]
        return self.clients_ca if self.clients_ca and not is_separate else self.members_ca

    def check_clients_ca(self) -> None:
        try:
            if self.clients_ca:
                authority.check(self.clients_ca)
        except Refused as refused:
            raise Refused(
                f"tls.existingSecret: this CA cannot issue a valid certificate: {refused}; for "
                "a server's certificate, use tls.serverSecret instead"
            ) from None

    def activate(self, changes: Files) -> None:
        """Store these keys in the active Secrets. Kubelet takes up to a minute to pass them on."""
        if "ca.crt" in changes:
            self._tell_sidecars(changes["ca.crt"])
        for suffix, keys in _ACTIVE.items():
            data = {key: changes[key] if key in changes else self.active[key] for key in keys}
            if data != {key: self.active.get(key) for key in keys}:
                self.write(f"{self._release.name}-{suffix}", data)
        self.active = {**self.active, **changes}
        self._release.credentials.replace(self.active)

    def _tell_sidecars(self, roots: bytes) -> None:
        """Put the CAs into the application's Secret, before the update moves the primary."""
        if name := self._values.application_secret:
            patch = {"data": {AGENTS_CA: base64.b64encode(roots).decode()}}
            self._release.api.patch_secret_if_present(name, patch)

    def differs(self, wanted: Files) -> bool:
        return any(self.active[key] != content for key, content in wanted.items())

    def _read(self, suffix: str, given: str, keys: Collection[str], active: Files) -> Files:
        name = given or f"{self._release.name}-{suffix}"
        data = self._release.api.secret(name)
        is_rendered = not self._values.job_suffix and suffix != "members-ca"
        if data is None and (given or is_rendered):
            raise Unavailable(f"Secret {name}", "does not exist")
        if data is None:
            data = {**self._generate(suffix), **{k: active[k] for k in keys if k in active}}
            kind = {"type": "kubernetes.io/tls"} if keys == CA else {}
            self.write(name, data, immutable=True, **kind)
        if missing := [key for key in keys if not data.get(key, b"").strip()]:
            raise Refused(f"Secret {name}: {missing[0]} is missing or empty; add this key")
        return {key: data[key] for key in keys}

    def _generate(self, suffix: str) -> Files:
        if suffix != "passwords":
            return authority.create(self._release.name)
        return {key: secrets.token_hex(16).encode() for key in PASSWORDS}

    def write(self, name: str, data: Files, **more: object) -> None:
        metadata = {
            "name": name,
            "labels": {**self._values.labels, **self._release.labels("member")},
            "annotations": protection.ANNOTATIONS,
        }
        self._release.api.apply_secret(metadata, data, more)
