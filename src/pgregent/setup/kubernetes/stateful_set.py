"""Keeps the StatefulSet's immutable fields out of Argo CD's hands.

Argo CD renders the chart without seeing the cluster, so it cannot know the size in an existing
StatefulSet's claim template, and Kubernetes rejects any other. Its manifest therefore omits the
template, and the selector too, so that it cannot create a StatefulSet that lacks the template.
A fixed size was rejected, because it would not fit the releases of earlier charts.
"""

import json

from pgregent.core.errors import Refused
from pgregent.setup.kubernetes.api_server import ApiServer, Object

_OMITTED = ("selector", "volumeClaimTemplates")
_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


def keep_immutable_fields(api: ApiServer, name: str, empty: Object) -> None:
    """Create the StatefulSet with the spec `empty`, or keep the next apply from removing the
    omitted fields of the existing one. Raises Refused, Unavailable."""
    if (found := api.stateful_set(name)) is None:
        api.apply_stateful_set(name, empty, manager="pgregent-creation")
        return
    if (present := _storage_class(found["spec"])) != _storage_class(empty):
        raise Refused(f'storage.className: it cannot be changed; set it to "{present}" again')
    # Server-side apply keeps the fields that another manager owns too.
    api.apply_stateful_set(name, {key: found["spec"][key] for key in _OMITTED}, manager="pgregent")
    # Client-side apply removes those that its previous manifest had.
    if text := found["metadata"].get("annotations", {}).get(_LAST_APPLIED):
        previous = json.loads(text)
        spec = {key: value for key, value in previous["spec"].items() if key not in _OMITTED}
        if spec != previous["spec"]:
            annotations = {_LAST_APPLIED: json.dumps({**previous, "spec": spec})}
            api.patch_stateful_set(name, {"metadata": {"annotations": annotations}})


def _storage_class(spec: Object) -> str:
    return spec["volumeClaimTemplates"][0]["spec"].get("storageClassName", "")
