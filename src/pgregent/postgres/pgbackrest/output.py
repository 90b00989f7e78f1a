"""Parses the output of `pgbackrest info`, and a backup's manifest."""

import json
import re
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from pgregent.common.utilities.wal_names import parse_lsn, timeline_of
from pgregent.core.errors import Refused
from pgregent.postgres.pgbackrest.decisions.stanzas import (
    ListedBackup,
    Stanza,
    StanzaCluster,
    StanzaRepository,
    StoredBackup,
    Tablespace,
    WalRange,
)
from pgregent.postgres.pgbackrest.output_warnings import split_warnings

OWNER_ANNOTATION = "pgregent-owner"
_UNREADABLE = 99
"""The status of a repository that pgBackRest could not read."""
_TABLESPACE = re.compile(r"pg_tblspc/(\d+)(/.*?)?=(\{.*\})")
_NOT_DECRYPTED = re.compile("CryptoError|key/value found outside of section")
"""The errors for an info file that was read with the wrong passphrase. One quotes its bytes."""


class UnparsableInfo(Refused):
    def __init__(self, why: str) -> None:
        super().__init__(f"could not parse the output of `pgbackrest info`: {why}")


def parse_info(output: bytes) -> list[Stanza]:
    """Parse the output of `pgbackrest info --output=json`. Raises UnparsableInfo."""
    _, answer = split_warnings(output)
    try:
        text = answer.decode(errors="replace")  # An error may quote an encrypted file.
        return [_stanza(info) for info in json.loads(text, strict=False)]
    except (ValueError, LookupError, TypeError) as error:
        raise UnparsableInfo(repr(error)) from error


def _stanza(info: Any) -> Stanza:
    clusters = {_key(db): _cluster(db, info["archive"]) for db in sorted(info["db"], key=_key)}
    return Stanza(
        name=info["name"],
        repositories=tuple(_repository(repo, clusters.values()) for repo in info["repo"]),
        listed=tuple(_backup(found, clusters[_key(found["database"])]) for found in info["backup"]),
        status=info["status"]["message"],
    )


def _cluster(db: Any, all_archives: Iterable[Any]) -> StanzaCluster:
    archives = [one for one in all_archives if _key(one["database"]) == _key(db)]
    timelines = (timeline_of(one["min"]) for one in archives if one.get("min"))
    return StanzaCluster(
        number=db["id"],
        repository=db["repo-key"],
        system_id=str(db["system-id"]),
        major=int(float(db["version"])),
        archives=tuple(one["id"] for one in archives),
        first_timeline=min(timelines, default=0),
    )


def _key(database: Any) -> tuple[int, int]:
    """Identify a cluster. Each repository numbers its clusters by itself."""
    return database["id"], database["repo-key"]


def _repository(repo: Any, clusters: Iterable[StanzaCluster]) -> StanzaRepository:
    status = repo["status"]
    return StanzaRepository(
        key=repo["key"],
        clusters=tuple(cluster for cluster in clusters if cluster.repository == repo["key"]),
        error=_error(repo["key"], status["message"]) if status["code"] == _UNREADABLE else None,
    )


def _error(key: int, message: str) -> str:
    if _NOT_DECRYPTED.search(message):
        return (
            "could not decrypt the stanza, so the passphrase is wrong or its info files are "
            f"damaged: check repo{key}-cipher-pass and repo{key}-cipher-type"
        )
    # The further lines of an object store's error are the headers of the request.
    return " ".join(message.partition("***")[0].split())


def _backup(found: Any, cluster: StanzaCluster) -> ListedBackup:
    stored = StoredBackup(
        label=found["label"],
        type=found["type"],
        system_id=cluster.system_id,
        timeline=timeline_of(found["archive"]["stop"] or "0"),
        started_at=found["timestamp"]["start"],
        finished_at=found["timestamp"]["stop"],
        size=found["info"]["size"],
        has_checksum_errors=bool(found.get("error")),
        repository=cluster.repository,
    )
    wal = None
    if "lsn" in found and found["archive"]["stop"]:
        wal = WalRange(
            start_lsn=parse_lsn(found["lsn"]["start"]),
            start_segment=found["archive"]["start"],
            end_lsn=parse_lsn(found["lsn"]["stop"]),
            end_segment=found["archive"]["stop"],
        )
    return ListedBackup(
        stored=stored,
        cluster=cluster,
        wal=wal,
        references=tuple(found.get("reference") or ()),
        own_bytes=found["info"]["repository"]["delta"],
        owner=found.get("annotation", {}).get(OWNER_ANNOTATION, ""),
    )


def read_tablespaces(manifest: Path) -> list[Tablespace]:
    locations = dict[str, str]()
    sizes = Counter[str]()
    with manifest.open(errors="surrogateescape") as lines:
        for match in filter(None, map(_TABLESPACE.match, lines)):
            entry = json.loads(match[3])
            if match[2]:
                sizes[match[1]] += entry.get("size", 0)
            elif "path" in entry:
                locations[match[1]] = entry["path"]
    return [
        Tablespace(oid=oid, location=location, size=sizes[oid])
        for oid, location in locations.items()
    ]
