"""A pod's site: a label of its node, which an init container saves for the other containers."""

import json
from pathlib import Path

from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.errors import Refused
from pgregent.setup.kubernetes.api_server import ApiServer


def save_site(file: Path, node: str, label: str, value: str) -> str:
    """Write the site as an agent's configuration file, and return it. `value` is that of the label,
    if known. Raises Refused, Unavailable.

    Init containers run again after a reboot, when the API server may be down. A pod never leaves
    its node, so an existing file is kept.
    """
    if not file.exists():
        write_file(file, json.dumps({"site": value or _read_label(node, label)}) + "\n")
    return read_site(file)


def read_site(file: Path) -> str:
    """Return the site in the file. Raises Refused."""
    try:
        return str(json.loads(file.read_bytes())["site"])
    except OSError, ValueError, LookupError, TypeError:
        raise Refused(f"{file} is not a file that `pgregent kubernetes site` has written") from None


def _read_label(node: str, label: str) -> str:
    api = ApiServer()
    try:
        labels = api.node_labels(node)
    except Refused as refused:
        raise Refused(
            f"sites: could not read the label {label} of the node {node}; set sites.clusterRole, "
            f"or let this pod's service account get nodes: {refused}"
        ) from None
    if not labels.get(label):
        raise Refused(
            f"sites.nodeLabel: the node {node} has no label {label}, so this pod's site is "
            f"unknown; run `kubectl label node {node} --overwrite {label}=ZONE`, or name another "
            "label"
        )
    return labels[label]
