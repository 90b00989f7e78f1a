"""What the DCS says about a cluster's right to its archive. None of this must be saved on a
member's disk, with which it would be copied."""

import json
import secrets
from contextlib import suppress
from dataclasses import asdict, dataclass

from pydantic import TypeAdapter

from pgregent.common.ports.dcs import CasDone, Dcs
from pgregent.core.errors import Unavailable
from pgregent.operations.backups.decisions.ownership import Claim

_IDENTITY = "pgregent-identity"
_CLAIM = "pgregent-archive"
_CLAIMS = TypeAdapter(Claim)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterKeys:
    dcs: Dcs
    namespace: str
    scope: str

    async def fetch(self) -> tuple[str, Claim]:
        """Return the random value that tells the cluster from its copies, and create it if the DCS
        has none. It is empty if the DCS is unreachable."""
        key = self._key(_IDENTITY)
        with suppress(Unavailable):
            if not (identity := await self.identity_of(self.scope)):
                await self.dcs.cas(key, 0, secrets.token_hex(16).encode())
                identity = await self.identity_of(self.scope)
            return identity, (await self._read_claim())[0]
        return "", Claim()

    async def identity_of(self, scope: str) -> str:
        """Return the identity that the DCS has for a scope, if it has one. Raises Unavailable."""
        key = f"{self.namespace}/{scope}/{_IDENTITY}"
        found = (await self.dcs.read(key)).get(key)
        return found.value.decode(errors="replace") if found else ""

    async def store(self, claim: Claim) -> None:
        """Store the claim in the DCS. Raises Unavailable."""
        _, version = await self._read_claim()
        value = json.dumps(asdict(claim)).encode()
        if not isinstance(await self.dcs.cas(self._key(_CLAIM), version, value), CasDone):
            raise Unavailable("dcs", "could not store the claim to the archive")

    async def _read_claim(self) -> tuple[Claim, int]:
        key = self._key(_CLAIM)
        if (found := (await self.dcs.read(key)).get(key)) is None:
            return Claim(), 0
        with suppress(ValueError):
            return _CLAIMS.validate_json(found.value), found.version
        return Claim(), found.version

    def _key(self, name: str) -> str:
        return f"{self.namespace}/{self.scope}/{name}"
