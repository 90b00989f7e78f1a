"""The section `kubernetes`."""

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any

from pydantic import BeforeValidator, Field

from pgregent.member.config.sections.base import AbsolutePath, Flag, Section, Text
from pgregent.member.config.types import matching, split_url
from pgregent.member.config.yaml_document import NO_EFFECT

_SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
_DNS_LABEL = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
_WORD = r"[A-Za-z0-9](?:[A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?"
_WORD_TEXT = "at most 63 letters, digits, '_', '-' and '.', with a letter or digit at both ends"
_POD_LABELS = f"{NO_EFFECT}: agents do not label pods, so a Service cannot select a role by label"
_ENDPOINTS = f"{NO_EFFECT}: the keys are always ConfigMaps, and agents write no Endpoints"


def _url(value: object) -> str:
    url = split_url(value)
    if url is None or url.scheme != "https" or "@" in url.netloc or url.query or url.fragment:
        raise ValueError("a URL with https, as in `https://192.0.2.1:6443`")
    return url.geturl().rstrip("/")


_Namespace = Annotated[str, matching(_DNS_LABEL, "at most 63 lower-case letters, digits and '-'")]
_LabelName = Annotated[
    str, matching(rf"(?:{_DNS_LABEL}(?:\.{_DNS_LABEL})*/)?{_WORD}", f"a label: {_WORD_TEXT}")
]
_LabelValue = Annotated[str, matching(f"(?:{_WORD})?", f"a label's value: {_WORD_TEXT}")]


class Kubernetes(Section):
    """The DCS is the API server of a Kubernetes cluster."""

    namespace: _Namespace = Field(
        default="default", description="the Kubernetes namespace of the cluster's ConfigMaps"
    )
    labels: Mapping[_LabelName, _LabelValue] = Field(
        default={}, description="labels to add to the ConfigMaps; agents do not search by them"
    )
    scope_label: _LabelName = Field(
        default="cluster-name", description="the label of the ConfigMaps that holds `scope`"
    )
    url: Annotated[str, BeforeValidator(_url)] | None = Field(
        default=None,
        description="the API server; default: the pod's KUBERNETES_SERVICE_HOST and "
        "KUBERNETES_SERVICE_PORT",
    )
    token_file: AbsolutePath = Field(
        default=_SERVICE_ACCOUNT / "token",
        description="the file with the bearer token; it is read again every minute",
    )
    cacert: AbsolutePath = Field(
        default=_SERVICE_ACCOUNT / "ca.crt", description="the CA file used to verify the API server"
    )
    context: Text | None = Field(
        default=None,
        description=f"{NO_EFFECT}: no kubeconfig is read; outside a pod set url, token_file and "
        "cacert",
    )
    bypass_api_service: Flag = Field(
        default=False, description=f"{NO_EFFECT}: set url to bypass the Service `kubernetes`"
    )
    retriable_http_codes: Any = Field(
        default=None, description=f"{NO_EFFECT}: agents try again after every error"
    )
    use_endpoints: Flag = Field(default=False, description=_ENDPOINTS)
    pod_ip: Text | None = Field(default=None, description=_ENDPOINTS)
    ports: Any = Field(default=None, description=_ENDPOINTS)
    role_label: Text | None = Field(default=None, description=_POD_LABELS)
    tmp_role_label: Text | None = Field(default=None, description=_POD_LABELS)
    leader_label_value: Text | None = Field(default=None, description=_POD_LABELS)
    follower_label_value: Text | None = Field(default=None, description=_POD_LABELS)
    standby_leader_label_value: Text | None = Field(default=None, description=_POD_LABELS)
    bootstrap_labels: Any = Field(default=None, description=_POD_LABELS)
