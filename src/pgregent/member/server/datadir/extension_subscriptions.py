"""The statements that disable the subscriptions of extensions in restored data, for single-user
mode, and what their output means. Each statement has to be one line."""

import re
from collections.abc import Iterator, Mapping, Sequence

from pgregent.postgres.queries.origins import OTHER_ORIGINS

_EXTENSIONS = ("pglogical", "spock")
"""Their catalogs have the same columns. A subscription's origin has the name of its slot."""

ORIGIN = re.compile(r'1: roname = "(.*)"\s+\(typeid')
LIST_ORIGINS = f"{OTHER_ORIGINS}\n"

SUBSCRIPTION = re.compile(
    r"WARNING:  subscription of (\w+): enabled ([tf]), origin (\S+), name (.*)"
)
_DISABLE = (
    "DO $$ DECLARE s record; BEGIN "
    "IF EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname = '{0}') THEN "
    "FOR s IN SELECT * FROM {0}.subscription LOOP "
    "UPDATE {0}.subscription SET sub_enabled = false WHERE sub_id = s.sub_id; "
    "RAISE WARNING 'subscription of {0}: enabled %, origin %, name %', "
    "s.sub_enabled, s.sub_slot_name, s.sub_name; "
    "END LOOP; END IF; END $$\n"
)
DISABLE = "".join(_DISABLE.format(extension) for extension in _EXTENSIONS)
"""It applies to one database."""


def notes_by_origin(database: str, output: Sequence[str]) -> dict[str, str]:
    """Return a note for each origin whose subscription DISABLE has left disabled; an empty one if
    it was so before. After an error, nothing has been committed."""
    if any("ERROR:" in line for line in output):
        return {}
    found = (match.groups() for line in output if (match := SUBSCRIPTION.search(line)))
    return {
        origin: _disabled(extension, name, database) if was_enabled == "t" else ""
        for extension, was_enabled, origin, name in found
    }


def notes(origins: Sequence[str], by_origin: Mapping[str, str]) -> Iterator[str]:
    """Tell the operator what to do about each origin."""
    yield from filter(None, by_origin.values())
    for origin in origins:
        if origin not in by_origin:
            yield (
                f"the replication origin {origin} belongs to no subscription that pgregent can "
                "disable. If an extension's worker uses it, and the original still runs, remove "
                "that extension from shared_preload_libraries, or it takes rows from the original"
            )


def _disabled(extension: str, name: str, database: str) -> str:
    return (
        f"{extension}'s subscription {name} in database {database} was disabled. If this cluster "
        "replaces its original, enable it, and copy its tables again. In a copy, do not drop it, "
        "because that drops the original's slot; see docs/backup.md#subscriptions-in-restored-data"
    )
