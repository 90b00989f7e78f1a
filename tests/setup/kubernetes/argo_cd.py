"""Runs Argo CD's controller and repository server beside the cluster, with the chart in a Git
repository. They listen in the cluster's own network namespace."""

import json
import secrets
import shutil
import socket
import subprocess
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.rigs import conda
from tests.rigs.ports import free_ports
from tests.rigs.waiting import until
from tests.setup.kubernetes.cluster import SLOW_S, Cluster
from tests.setup.kubernetes.release import ONE_NODE, Release

_API = "argoproj.io/v1alpha1"


@dataclass(frozen=True, slots=True)
class ArgoCd:
    """Each Application has its release's name, syncs each commit once by itself, and prunes."""

    cluster: Cluster
    namespace: str
    repository: Path

    def sync(self, release: Release, **values: Any) -> None:
        """Commit the release's chart with these further values, and wait for a successful sync."""
        operation = self.try_sync(release, **values)
        assert operation["phase"] == "Succeeded", operation["message"]
        until("nothing differs", lambda: self._status(release)["sync"]["status"] == "Synced")

    def try_sync(self, release: Release, **values: Any) -> Any:
        """Like `sync`, but return the state of the operation, which may have failed."""
        release.values |= values
        chart = self.repository / "chart"
        shutil.rmtree(chart, ignore_errors=True)
        shutil.copytree(release.chart, chart)
        (chart / "node.yaml").write_text(json.dumps(ONE_NODE))
        (chart / "own.yaml").write_text(json.dumps(release.values))
        _git(self.repository, "add", "--all")
        _git(self.repository, "commit", "--allow-empty", "--message=values")
        revision = _git(self.repository, "rev-parse", "HEAD")
        _apply(self.cluster, self._application(release))

        def ended() -> Any:
            operation = self._status(release).get("operationState", {})
            is_this = operation.get("syncResult", {}).get("revision") == revision
            return is_this and operation.get("finishedAt")

        until("the sync ends", ended, timeout=2 * SLOW_S, every=0.5)
        return self._status(release)["operationState"]

    def delete(self, release: Release) -> None:
        """Delete the Application, with all that Argo CD takes for its resources."""
        name = f"application/{release.name}"
        self.cluster.output("kubectl", "delete", name, "--namespace", self.namespace)
        until("the pods are gone", lambda: not release.pods(), timeout=SLOW_S)

    def _status(self, release: Release) -> Any:
        path = f"/apis/{_API}/namespaces/{self.namespace}/applications/{release.name}"
        return self.cluster.get(path).get("status", {})

    def _application(self, release: Release) -> object:
        metadata = {
            "name": release.name,
            "namespace": self.namespace,
            "annotations": {"argocd.argoproj.io/refresh": "hard"},
            "finalizers": ["resources-finalizer.argocd.argoproj.io"],
        }
        spec = {
            "project": "default",
            "source": {
                "repoURL": self.repository.as_uri(),
                "targetRevision": "main",
                "path": "chart",
                "helm": {"valueFiles": ["node.yaml", "own.yaml"]},
            },
            "destination": {
                "server": "https://kubernetes.default.svc",
                "namespace": release.namespace,
            },
            "syncPolicy": {"automated": {"prune": True}, "retry": {"limit": 0}},
        }
        return {"apiVersion": _API, "kind": "Application", "metadata": metadata, "spec": spec}


@contextmanager
def running(cluster: Cluster, home: Path, *, version: str, tracking: str) -> Generator[ArgoCd]:
    """`tracking` is "label" or "annotation"."""
    programs = conda.bin_dir(conda.ARGO_CD[version])
    namespace = f"argocd-{secrets.token_hex(2)}"
    _install(cluster, namespace, tracking)
    (repository := home / "git").mkdir()
    _git(repository, "init", "--initial-branch=main")
    variables = {
        "PATH": f"{conda.bin_dir(conda.KUBERNETES)}:/usr/bin:/bin",
        "KUBECONFIG": f"{cluster.directory}/admin.conf",
        "ARGOCD_FAKE_IN_CLUSTER": "true",
        "ARGOCD_GPG_ENABLED": "false",
        **dict.fromkeys(("HOME", "TMPDIR", "ARGOCD_PLUGINSOCKFILEPATH"), str(home)),
        **dict.fromkeys(("ARGOCD_TLS_DATA_PATH", "ARGOCD_SSH_DATA_PATH"), str(home)),
    }
    cache, renderer, *metrics = free_ports(4)
    with ExitStack() as stack:

        def start(name: str, program: str, *options: str) -> None:
            log = stack.enter_context((home / f"{name}.log").open("w"))
            environment = {**variables, "ARGOCD_BINARY_NAME": name}
            argv = [programs / program, *options]
            process = subprocess.Popen(argv, env=environment, cwd=home, stdout=log, stderr=log)
            stack.enter_context(process)
            stack.callback(process.kill)

        redis = f"--redis=127.0.0.1:{cache}"
        start("redis", "redis-server", "--bind", "127.0.0.1", "--port", str(cache), "--save", "")
        listen = ("--address=127.0.0.1", f"--port={renderer}", f"--metrics-port={metrics[0]}")
        start("argocd-repo-server", "argocd", redis, *listen)
        # After a refused connection, the controller would pause for minutes.
        until("the servers listen", lambda: _listens(cache) and _listens(renderer))
        own = (f"--repo-server=127.0.0.1:{renderer}", f"--metrics-port={metrics[1]}")
        start("argocd-application-controller", "argocd", redis, *own, f"--namespace={namespace}")
        yield ArgoCd(cluster, namespace, repository)


def _install(cluster: Cluster, namespace: str, tracking: str) -> None:
    _apply(cluster, *map(_definition, ("Application", "ApplicationSet", "AppProject")))
    cluster.output("kubectl", "wait", "--for=condition=Established", "crd", "--all")
    cluster.create_namespace(namespace)

    def named(version: str, kind: str, name: str) -> dict[str, object]:
        labels = {"app.kubernetes.io/part-of": "argocd"}
        metadata = {"name": name, "namespace": namespace, "labels": labels}
        return {"apiVersion": version, "kind": kind, "metadata": metadata}

    settings = {"application.resourceTrackingMethod": tracking}
    key = {"server.secretkey": secrets.token_hex(16)}
    anywhere = {"sourceRepos": ["*"], "destinations": [{"server": "*", "namespace": "*"}]}
    _apply(
        cluster,
        named("v1", "ConfigMap", "argocd-cm") | {"data": settings},
        named("v1", "Secret", "argocd-secret") | {"stringData": key},
        named(_API, "AppProject", "default") | {"spec": anywhere},
    )


def _definition(kind: str) -> object:
    """Return a custom resource definition that accepts any content."""
    group, _, name = _API.partition("/")
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": name, "served": True, "storage": True, "schema": schema}],
        },
    }


def _apply(cluster: Cluster, *objects: object) -> None:
    listed = {"apiVersion": "v1", "kind": "List", "items": objects}
    cluster.output("kubectl", "apply", "-f", "-", text=json.dumps(listed))


def _git(repository: Path, *arguments: str) -> str:
    author = ("-c", "user.name=test", "-c", "user.email=test@example.org")
    return subprocess.check_output(["git", *author, *arguments], cwd=repository, text=True).strip()


def _listens(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0
