"""Finds the certificates that a member uses, and keeps its metrics and status up to date."""

import asyncio
import contextlib
import ssl
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from pgregent.common.adapters.certificates import fingerprints
from pgregent.common.adapters.tls_reload import Stamp, stamp
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.member.api.node import Node
from pgregent.member.config.schema import AgentConfig
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import ServerConfig

CHECK_EVERY = 1.0
SERVER_FILES = ("ssl_cert_file", "ssl_ca_file")


def is_ca_setting(key: str) -> bool:
    return key.endswith(("cafile", "cacert", "rootcert", "ca_file"))


def certificate_files(
    config: AgentConfig, server: ServerConfig, parameters: Mapping[str, Path | str]
) -> Iterator[tuple[str, Path]]:
    """Yield each setting that names a file of certificates, and that file. `parameters` are
    PostgreSQL's, if it uses TLS."""
    files: dict[str, Path | str | None] = {
        "restapi.certfile": config.restapi.certfile,
        "restapi.cafile": config.restapi.cafile,
        "ctl.certfile": config.ctl.certfile,
        "ctl.cacert": config.ctl.cacert,
        "kubernetes.cacert": config.kubernetes.cacert if config.kubernetes else None,
    }
    stores = {"zookeeper": config.zookeeper, "etcd3": config.etcd3, "consul": config.consul}
    for name, dcs in stores.items():
        if dcs is not None:
            files |= {f"{name}.cert": dcs.cert, f"{name}.cacert": dcs.cacert}
    roles = {
        "superuser": server.superuser,
        "replication": server.replication,
        "rewind": server.rewind,
    }
    for name, role in roles.items():
        if role is not None and (name != "rewind" or role.user != server.superuser.user):
            for key in ("sslcert", "sslrootcert"):
                files[f"postgresql.authentication.{name}.{key}"] = role.options.get(key)
    files |= {key: parameters.get(key) for key in SERVER_FILES}
    return ((key, server.data_dir / path) for key, path in files.items() if path)


def watch_certificates(
    runner: Runner, config: AgentConfig, server: LocalServer, node: Node
) -> None:
    """Read the files that change. `config` is the one that the agent started with."""
    reader = _Reader()

    async def read() -> None:
        in_use = server.certificates.files(server.config)
        files = dict(certificate_files(config, server.config, in_use))
        if files:
            await asyncio.to_thread(reader.read, {*files.values()})
        node.certificate_expiry = {
            key: next_expiry(reader.times[path], is_ca_setting(key), time.time())
            for key, path in files.items()
            if path in reader.times
        }
        trusted = files.get("ctl.cacert") or files.get("restapi.cafile")
        node.trusted_cas = reader.fingerprints.get(trusted, ()) if trusted else ()

    runner.repeat(WorkPlan(name="reading the certificates", interval=CHECK_EVERY), read)


def next_expiry(times: list[float], is_ca: bool, now: float) -> float:
    """Return when a file's certificates next need attention. A chain needs all of them, whereas a
    CA file may keep an expired CA beside its successor."""
    return min((at for at in times if at > now), default=max(times)) if is_ca else min(times)


class _Reader:
    """Keeps what it knows of a file that has become unusable, as its users do."""

    def __init__(self) -> None:
        self._stamps: dict[Path, Stamp] = {}
        self.times: dict[Path, list[float]] = {}
        self.fingerprints: dict[Path, tuple[str, ...]] = {}

    def read(self, paths: set[Path]) -> None:
        """This blocks, also for its import."""
        from pgregent.common.adapters.x509 import read_expiry_times

        for path in paths:
            if (found := stamp(path)) != self._stamps.get(path):
                with contextlib.suppress(OSError, ValueError):
                    self.times[path] = read_expiry_times(path)
                with contextlib.suppress(OSError, ValueError):
                    # OpenSSL decides which CAs are trusted, and it accepts more than strict DER.
                    ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(path)
                    self.fingerprints[path] = fingerprints(path.read_bytes())
                self._stamps[path] = found
