"""What HAProxy needs to know of the members: their addresses, and TLS for their agents."""

import re
from collections.abc import Sequence
from pathlib import Path

from pgregent.core.errors import Refused
from pgregent.entry.haproxy import Node, Tls, key_file_of
from pgregent.member.config.schema import AgentConfig

SYSTEM_CA = "@system-ca"


def nodes_of(configs: list[AgentConfig]) -> list[Node]:

    nodes: list[Node] = []
    for config in configs:
        server = config.postgresql.address
        api = config.restapi.address
        nodes.append(
            Node(
                name=config.name,
                host=server.host,
                port=server.port,
                api_host=api.host,
                api_port=api.port,
            )
        )
    return nodes


def agents_tls(files: Sequence[str], configs: Sequence[AgentConfig]) -> Tls | None:
    """Return HAProxy's TLS settings for the agents' ports, taken from the first file, or None
    without restapi.certfile. Raises Refused."""

    file = files[0]
    restapi = configs[0].restapi
    ctl = configs[0].ctl
    if restapi.certfile is None:
        return None
    if ctl.insecure:
        ca_file = None
    elif ctl.cacert is not None:
        ca_file = _unquoted_path(ctl.cacert, f"{file}: ctl.cacert")
    elif restapi.cafile is not None:
        ca_file = _unquoted_path(restapi.cafile, f"{file}: restapi.cafile")
    else:
        ca_file = SYSTEM_CA
    needs_certificate = any(config.restapi.verify_client == "required" for config in configs)
    return Tls(ca_file=ca_file, crt=_certificate(file, configs[0]) if needs_certificate else None)


def _certificate(file: str, config: AgentConfig) -> str:
    """Return the client certificate. HAProxy must be able to find and open its key unaided."""

    section = "ctl" if config.ctl.certfile is not None else "restapi"
    own = config.ctl if config.ctl.certfile is not None else config.restapi
    assert own.certfile is not None
    expected = key_file_of(own.certfile)
    if own.keyfile not in (None, own.certfile, expected):
        raise Refused(
            f"{file}: {section}.keyfile: found {own.keyfile}, expected {expected}, where HAProxy "
            f"looks for the key of {own.certfile} (restapi.verify_client is `required`): move the "
            "key there or into the certificate file, or set ctl.certfile for HAProxy"
        )
    if own.keyfile_password is not None:
        raise Refused(
            f"{file}: {section}.keyfile_password: HAProxy would prompt for this password, because "
            "restapi.verify_client is `required`: set ctl.certfile to a certificate whose key has "
            "no password"
        )
    return _unquoted_path(own.certfile, f"{file}: {section}.certfile")


def _unquoted_path(path: Path, key: str) -> str:
    """Return the path for use in haproxy.cfg. Raises Refused if it would need quotes."""
    if re.search(r"[\s\"'\\#$]", str(path)):
        raise Refused(f"{key}: found {path}, expected a path without spaces and quotes for HAProxy")
    return str(path)
