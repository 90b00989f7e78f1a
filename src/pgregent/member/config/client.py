"""Reads what a command needs from a file that may lack a member's settings, as patronictl's does.

The result is an `AgentConfig` whose member is a placeholder, so that the DCS is opened, and its
section is validated, exactly as for an agent.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import yaml

from pgregent.core.errors import Refused
from pgregent.member.config.environment import apply_environment
from pgregent.member.config.files import read_document
from pgregent.member.config.legacy_keys import rename_etcd, rewrite_legacy_keys
from pgregent.member.config.load import check_config, read, refusal
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.yaml_document import Document, Keys

_DCS_PORTS = {"etcd3": 2379, "etcd": 2379, "zookeeper": 2181, "consul": 8500}
_DCS_SECTIONS = (*_DCS_PORTS, "kubernetes", "local", "exhibitor", "raft")
_SECRETS: tuple[Keys, ...] = (
    ("pgregent", "key"),
    ("postgresql", "authentication", "replication", "password"),
    ("postgresql", "authentication", "superuser", "password"),
)
_USED: tuple[Keys, ...] = (
    *((section,) for section in (*_DCS_SECTIONS, "scope", "namespace", "ctl")),
    *(("restapi", key) for key in ("certfile", "keyfile", "keyfile_password", "cafile")),
)
_OF_ITS_CLUSTER: tuple[Keys, ...] = (*_SECRETS, ("pgregent", "peers"))
"""Keys that apply only to the cluster that the file names."""
_PLACEHOLDER = """
name: command
restapi: {listen: 'localhost:8008'}
postgresql:
  listen: localhost:5432
  data_dir: /nonexistent/data
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
"""


@dataclass(frozen=True, slots=True)
class ClientConfig:
    """Unless `is_member`, only the DCS, the scope, TLS, `ctl`, the peers and the secrets of
    `config` are meaningful."""

    config: AgentConfig
    is_member: bool


def load_client(
    path: Path | None, environ: Mapping[str, str], cluster: str | None, dcs_url: str | None = None
) -> ClientConfig:
    """Read a file or directory, or only the environment. `cluster` and `dcs_url` override the scope
    and the DCS. Raises Refused."""
    if path is not None and dcs_url is None:
        member = read(path, environ).config
        if member is not None and cluster in (None, member.scope):
            return ClientConfig(member, is_member=True)
    where = str(path or "the environment")
    given = read_document(path) if path is not None else Document(value={})
    rename_etcd(given)
    apply_environment(given, environ)
    if given.errors:
        raise refusal(where, given.errors)
    rewrite_legacy_keys(given)
    if not (cluster or given.at(("scope",))):
        raise Refused(f"{where}: scope: missing; set it, or give the cluster's name as an argument")
    text = yaml.safe_dump(_completed(given, cluster, dcs_url))
    config, errors = check_config(text)
    if config is None:
        located = [given.finding(tuple(e.key.split(".")), e.text, e.code) for e in errors]
        raise refusal(where, located)
    return ClientConfig(config, is_member=False)


def _completed(given: Document, cluster: str | None, dcs_url: str | None) -> dict[str, Any]:
    """Return the placeholder member with the keys of `given` that commands use."""
    whole = Document(value=yaml.safe_load(_PLACEHOLDER))
    is_its_cluster = cluster is None or str(given.at(("scope",)) or cluster) == cluster
    for keys in (*_USED, *(_OF_ITS_CLUSTER if is_its_cluster else ())):
        if given.at(keys) is not None:
            whole.put(keys, given.at(keys), like=keys)
    login: Keys = ("ctl", "authentication")
    if whole.at(login) is None:
        whole.put(login, given.at(("restapi", "authentication")), like=login)
    content: dict[str, Any] = whole.value | ({"scope": cluster} if cluster else {})
    if dcs_url is None:
        return content
    return {k: v for k, v in content.items() if k not in _DCS_SECTIONS} | _parse_dcs_url(dcs_url)


def _parse_dcs_url(url: str) -> dict[str, Any]:
    """Return the keys for [DCS://]HOST[:PORT][/NAMESPACE]. Without DCS, the port selects it."""
    with suppress(ValueError, KeyError):
        parts = urlsplit(url if "//" in url else f"//{url}")
        by_port = (name for name, port in _DCS_PORTS.items() if port == parts.port)
        dcs = parts.scheme or next(by_port, "etcd3")
        host = parts.hostname or "localhost"
        default = _DCS_PORTS[dcs]
        address = f"{f'[{host}]' if ':' in host else host}:{parts.port or default}"
        section = {"hosts": [address]} if dcs == "zookeeper" else {"host": address}
        return {dcs: section} | ({"namespace": parts.path} if parts.path.strip("/") else {})
    raise Refused(
        f"--dcs-url: expected DCS://HOST:PORT/NAMESPACE, with DCS one of {', '.join(_DCS_PORTS)}"
    )
