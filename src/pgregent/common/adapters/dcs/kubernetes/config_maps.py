"""How a key is stored as a ConfigMap."""

import base64
import hashlib
import re
import secrets
from collections.abc import Mapping
from typing import Any

from pgregent.common.adapters.dcs.kubernetes.options import KubernetesOptions
from pgregent.common.adapters.dcs.versions import Entry, KnownKey

LABEL = "pgregent-cluster"
"""The only label that selects. Members must find the same keys whatever labels they add."""
_READABLE_CHARS_MAX = 200

Object = Mapping[str, Any]
"""An object of Kubernetes' API, in JSON."""


def label_value(scope: str) -> str:
    """Return a scope's label. Scopes may share one, since each ConfigMap also holds its key."""
    return scope.strip("_.-")


def name_of(key: str) -> str:
    """Return a valid name that no other key has."""
    readable = re.sub(r"[^a-z0-9]+", "-", key.lower())[-_READABLE_CHARS_MAX:].strip("-")
    return f"{readable or 'key'}-{hashlib.sha256(key.encode()).hexdigest()[:12]}"


def config_map(options: KubernetesOptions, scope: str, key: str, value: bytes) -> Object:
    labels = {**options.labels, options.scope_label: label_value(scope), LABEL: label_value(scope)}
    metadata = {"name": name_of(key), "labels": labels}
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": metadata,
        "data": _data(key, value),
    }


def replacement(key: str, known: KnownKey, value: bytes) -> list[Object]:
    """Return a JSON patch that fails unless the ConfigMap is as `known`.

    A PUT could not compare the value, which differs if a restored store has reused the version.
    """
    return [
        {"op": "test", "path": "/metadata/resourceVersion", "value": str(known.revision)},
        {"op": "test", "path": "/data/base64", "value": _encode(known.value)},
        {"op": "replace", "path": "/data", "value": _data(key, value)},
    ]


def key_of(item: Object) -> str | None:
    """Return the key that a ConfigMap stores; None for others, such as a copy under a new name."""
    key = item.get("data", {}).get("key")
    return key if key is not None and item["metadata"]["name"] == name_of(key) else None


def revision_of(item: Object) -> int:
    """Return the resourceVersion of an object or a list."""
    return int(item["metadata"]["resourceVersion"])


def entries_of(listed: Object) -> dict[str, Entry]:
    """Return the keys in a list of ConfigMaps."""
    found: dict[str, Entry] = {}
    for item in listed["items"] or ():
        if (key := key_of(item)) is not None:
            try:
                value = base64.b64decode(item["data"]["base64"], validate=True)
            except KeyError, ValueError:
                value = b""  # Its reader rejects that, and the other keys stay usable.
            found[key] = Entry(revision_of(item), value)
    return found


def _data(key: str, value: bytes) -> Object:
    # A write that changes nothing would keep the resourceVersion, and a late CAS could still match.
    return {"key": key, "base64": _encode(value), "write": secrets.token_hex(8)}


def _encode(value: bytes) -> str:
    # Also for text: the server's `test` compares strings as they are escaped in JSON.
    return base64.b64encode(value).decode()
