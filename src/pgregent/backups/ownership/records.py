"""Reads and writes the owner's record in pgBackRest's repositories.

The record lies outside the stanza's directories, which pgBackRest lists and verifies. Functions
block, and raise Refused, Unavailable.
"""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass

from pydantic import TypeAdapter

from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.backups.decisions.archive_claim import Claimant, OwnerRecord, Ownership, judge
from pgregent.backups.decisions.stanzas import Stanza
from pgregent.backups.repositories.stanza import require_call
from pgregent.core.errors import Refused

TIMEOUT_S = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class StanzaOwners:
    """`records` has the record of each readable repository, by its number; None if it has none."""

    stanza: Stanza
    records: Mapping[int, OwnerRecord | None]

    def verdicts(self, member: Claimant) -> dict[int, Ownership]:
        return {
            repository.key: judge(self.stanza, repository, self.records.get(repository.key), member)
            for repository in self.stanza.repositories
        }


def _path(stanza: Stanza) -> str:
    return f"pgregent/{stanza.name}.json"


async def read_owners(config: ServerConfig) -> StanzaOwners:
    call = require_call(config)
    stanzas = await call.info(timeout=TIMEOUT_S)
    if len(stanzas) != 1:
        raise Refused(f"`pgbackrest info` lists {len(stanzas)} stanzas, expected one")
    stanza = stanzas[0]
    records = dict[int, OwnerRecord | None]()
    for repository in stanza.repositories:
        if repository.clusters:
            content = await call.read_file(repository.key, _path(stanza), timeout=TIMEOUT_S)
            records[repository.key] = _parse(content)
    return StanzaOwners(stanza=stanza, records=records)


def _parse(content: bytes | None) -> OwnerRecord | None:
    """A damaged record counts as none, so that the owner writes it again."""
    try:
        return TypeAdapter(OwnerRecord).validate_json(content) if content else None
    except ValueError:
        return None


async def write_owner(
    config: ServerConfig, stanza: Stanza, repository: int, record: OwnerRecord
) -> None:
    text = json.dumps(asdict(record))
    await require_call(config).write_file(repository, _path(stanza), text, timeout=TIMEOUT_S)
