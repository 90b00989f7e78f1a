"""Runs a real Kubernetes API server and its etcd for tests, on loopback. It runs no pods."""

import json
import secrets
import ssl
import subprocess
import tempfile
import urllib.request
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any

from pgregent.member.config.sections.kubernetes import Kubernetes
from tests.rigs import conda
from tests.rigs.dcs import etcd_servers
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.places import fast_parent
from tests.rigs.ports import free_port
from tests.rigs.server_process import ServerProcess
from tests.rigs.suites import per_file
from tests.rigs.waiting import LIMIT_S

NEEDS = ("micromamba", "etcd", "openssl")
VERBS = ("create", "delete", "get", "list", "patch", "watch")
"""The only verbs that an agent may use. They apply only to the ConfigMaps of its namespace."""
RBAC = "/apis/rbac.authorization.k8s.io/v1"


@dataclass(frozen=True, slots=True)
class Namespace:
    """A namespace, and the section `kubernetes` for its service account `agent`."""

    name: str
    settings: Mapping[str, str]

    @property
    def section(self) -> Kubernetes:
        return Kubernetes.model_validate(dict(self.settings))

    @property
    def path(self) -> str:
        return f"/api/v1/namespaces/{self.name}"


class ApiServer(ServerProcess):
    """One kube-apiserver and its folder. `options` are added to its command line."""

    def __init__(
        self, folder: Path, etcd: EtcdServer, options: Mapping[str, object] | None = None
    ) -> None:
        self.etcd = etcd
        self.port = free_port()
        self.host = f"127.0.0.1:{self.port}"
        self.url = f"https://{self.host}"
        self.cacert = folder / "tls.crt"
        self._admin = secrets.token_hex(16)
        self._numbers = count()
        folder.chmod(0o755)
        (folder / "tokens.csv").write_text(f"{self._admin},admin,admin,system:masters\n")
        for command in (
            "ecparam -name prime256v1 -genkey -noout -out tls.key",
            "req -x509 -key tls.key -subj /CN=api -addext subjectAltName=IP:127.0.0.1 -out tls.crt",
        ):
            subprocess.run(["openssl", *command.split()], cwd=folder, check=True)
        self._context = ssl.create_default_context(cafile=self.cacert)
        given = {
            "etcd-servers": etcd.url,
            "bind-address": "127.0.0.1",
            "advertise-address": "127.0.0.1",
            "endpoint-reconciler-type": "none",
            "secure-port": self.port,
            "tls-cert-file": "tls.crt",
            "tls-private-key-file": "tls.key",
            "token-auth-file": "tokens.csv",
            "authorization-mode": "RBAC",
            "service-account-key-file": "tls.key",
            "service-account-signing-key-file": "tls.key",
            "service-account-issuer": "https://kubernetes.default.svc",
            "service-cluster-ip-range": "10.96.0.0/24",
            **(options or {}),
        }
        program = conda.bin_dir(conda.KUBERNETES) / "kube-apiserver"
        super().__init__(folder, [str(program), *(f"--{k}={v}" for k, v in given.items())])

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Send a request as the administrator, and return the response. A failure raises
        OSError."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._admin}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        with urllib.request.urlopen(request, timeout=LIMIT_S, context=self._context) as answer:
            text = answer.read().decode()
        return json.loads(text) if text.startswith("{") else text

    def is_ready(self) -> bool:
        with suppress(OSError):
            return self.ask("GET", "/readyz") == "ok"
        return False

    def new_namespace(self) -> Namespace:
        """Return an empty namespace, whose service account has the least rights that work."""
        name = f"test-{next(self._numbers)}"
        token_file = self.folder / f"{name}.token"
        files = {"token_file": str(token_file), "cacert": str(self.cacert)}
        namespace = Namespace(name, {"namespace": name, "url": self.url, **files})
        self.ask("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        self.new_account(namespace)
        self.allow(namespace, "configmaps", VERBS)
        return namespace

    def new_account(self, namespace: Namespace) -> None:
        """Create the service account, and put a token for it into the namespace's file."""
        accounts = f"{namespace.path}/serviceaccounts"
        self.ask("POST", accounts, {"metadata": {"name": "agent"}})
        answer = self.ask("POST", f"{accounts}/agent/token", {"spec": {"expirationSeconds": 86400}})
        namespace.section.token_file.write_text(answer["status"]["token"])

    def allow(self, namespace: Namespace, resource: str, verbs: tuple[str, ...]) -> None:
        """Grant rights to the service account, and wait until they apply."""
        path, metadata = f"{RBAC}/namespaces/{namespace.name}", {"name": resource}
        rules = [{"apiGroups": [""], "resources": [resource], "verbs": verbs}]
        self.ask("POST", f"{path}/roles", {"metadata": metadata, "rules": rules})
        binding = {
            "metadata": metadata,
            "roleRef": {"kind": "Role", "name": resource},
            "subjects": [{"kind": "ServiceAccount", "name": "agent"}],
        }
        self.ask("POST", f"{path}/rolebindings", binding)
        self.wait_for(lambda: self.may(namespace, resource, verbs[0]))

    def may(self, namespace: Namespace, resource: str, verb: str) -> bool:
        what = {"namespace": namespace.name, "resource": resource, "verb": verb}
        spec = {"user": f"system:serviceaccount:{namespace.name}:agent", "resourceAttributes": what}
        reviews = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
        return self.ask("POST", reviews, {"spec": spec})["status"]["allowed"]


@contextmanager
def running(options: Mapping[str, object] | None = None) -> Iterator[ApiServer]:
    """Run a new API server and its etcd in temporary folders."""
    with (
        etcd_servers.running() as etcd,
        tempfile.TemporaryDirectory(prefix="pgregent-kubernetes-", dir=fast_parent()) as folder,
    ):
        for _ in range(3):
            etcd_servers.put(etcd, "/earlier")  # So that version 1 is too old to be watched.
        server = ApiServer(Path(folder), etcd, options)
        try:
            server.start()
            server.wait_ready()
            yield server
        finally:
            server.kill()


def shared() -> ApiServer:
    """Return the API server that the tests of a file share. Each test takes a `new_namespace`."""
    return per_file.get(running)
