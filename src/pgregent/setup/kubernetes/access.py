"""Keeps an update from closing a cluster unasked, where the chart is rendered without access to the
cluster and cannot tell a new one from an old one. Functions raise Refused, Unavailable."""

from pgregent.core.errors import Refused
from pgregent.setup.kubernetes.api_server import Object
from pgregent.setup.kubernetes.release import Release
from pgregent.setup.kubernetes.secret_store import PROXIES


def require_answer(release: Release, question: str) -> None:
    """Refuse with the chart's `question`, unless it is empty, or the cluster is new or closed."""
    if not question:
        return
    notes = release.api.secret(f"{release.name}-active-passwords")
    if notes is not None and notes.get(PROXIES) != b"closed":
        raise Refused(question, "proxies_open")


def apply_policy(release: Release, policy: Object, stateful_set: Object) -> None:
    """Apply the NetworkPolicy, or delete it if `policy` is empty. It goes with the StatefulSet."""
    if not policy:
        release.api.delete_network_policy(release.name)
        return
    owner = {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "name": release.name,
        "uid": stateful_set["metadata"]["uid"],
    }
    metadata = {**policy["metadata"], "ownerReferences": [owner]}
    release.api.apply_network_policy({**policy, "metadata": metadata})
