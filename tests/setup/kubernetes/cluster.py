"""Runs a real Kubernetes with one node, or only its API server. nodes.py adds further nodes.

The cluster runs in Kubernetes' rootless mode, as an unprivileged user, so kubelet cannot change the
machine's kernel settings. It has its own namespaces, no route out, and cgroups below the caller's.
"""

import ctypes
import json
import os
import shutil
import signal
import ssl
import subprocess
import tempfile
from collections.abc import Generator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from tests.rigs import conda, places
from tests.rigs.cluster import processes
from tests.rigs.waiting import until
from tests.setup.kubernetes import files, image

API_NEEDS = ("micromamba", "namespaces", "openssl")
NODE_NEEDS = (*API_NEEDS, "kubernetes-node", "pgbackrest", "postgresql-15")
SLOW_S = 150.0
"""The time limit for starting the cluster, and for replacing pods."""
_ROOT_UID = 2_000_000
"""The uid on this machine to which the cluster's root user is mapped."""
_DEFAULT_CLASS = "local"
_CGROUPS = Path("/sys/fs/cgroup")
_CLONE_NEWNET = 0x40000000
_PIPES: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
_CONFINE = """
holder=$1 mode=$2
shift 2
for cgroup; do echo $$ >"$cgroup/cgroup.procs"; done
[ "$mode" = api ] || umount -R /sys/fs/cgroup
exec nsenter --user="/proc/$holder/ns/user" \
    unshare --mount --net --pid --uts --ipc --cgroup --fork --kill-child --mount-proc \
    bash servers.sh "$mode"
"""


@dataclass(frozen=True, slots=True)
class Cluster:
    """A running cluster. `pid` is its process 1. Its cgroups are named like `directory`."""

    directory: Path
    volumes: Path
    pid: int

    def get(self, path: str) -> Any:
        """Fetch an object from the API directly, because polling with kubectl would load the
        machine."""
        tls = ssl.create_default_context(cafile=self.directory / "api.crt")
        token = (self.directory / "tokens.csv").read_text().partition(",")[0]
        with closing(HTTPSConnection(files.NODE, 6443, timeout=30, context=tls)) as connection:
            connection.request("GET", path, headers={"Authorization": f"Bearer {token}"})
            return json.load(connection.getresponse())

    def run(self, *argv: str | Path, text: str = "") -> subprocess.CompletedProcess[str]:
        """Run kubectl or helm as the administrator, with `text` as its input."""
        environment = _environment(self.directory, "client")
        return subprocess.run(
            argv,
            executable=shutil.which(argv[0], path=environment["PATH"]),
            env=environment,
            input=text,
            capture_output=True,
            text=True,
            check=False,
            timeout=2 * SLOW_S,
        )

    def output(self, *argv: str | Path, text: str = "") -> str:
        """Run a command as `run` does, assert that it succeeds, and return its output."""
        done = self.run(*argv, text=text)
        assert done.returncode == 0, f"{argv}:\n{done.stdout}{done.stderr}"
        return done.stdout

    def create(self, *objects: object) -> None:
        listed = {"apiVersion": "v1", "kind": "List", "items": objects}
        self.output("kubectl", "create", "-f", "-", text=json.dumps(listed))

    def create_namespace(self, name: str) -> None:
        """Create a namespace that enforces the `restricted` Pod Security Standard."""
        labels = {f"pod-security.kubernetes.io/{m}": "restricted" for m in ("enforce", "warn")}
        metadata = {"name": name, "labels": labels}
        self.create({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})

    def create_volumes(self, count: int, class_name: str = _DEFAULT_CLASS) -> list[Path]:
        """Create empty volumes, and return their paths. They are so large that claims can grow."""
        is_default = json.dumps(class_name == _DEFAULT_CLASS)
        annotations = {"storageclass.kubernetes.io/is-default-class": is_default}
        storage_class = {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": class_name, "annotations": annotations},
            "provisioner": "kubernetes.io/no-provisioner",
            "allowVolumeExpansion": True,
        }
        self.output("kubectl", "apply", "-f", "-", text=json.dumps(storage_class))
        paths = [Path(tempfile.mkdtemp(prefix="volume-", dir=self.volumes)) for _ in range(count)]
        for path in paths:
            os.chown(path, _ROOT_UID, _ROOT_UID)
        self.create(*(_local_volume(path, class_name) for path in paths))
        return paths

    def create_shared_claim(self, name: str, *namespaces: str) -> None:
        """Give each namespace a claim on the same new directory, as on one bucket."""
        path = Path(tempfile.mkdtemp(prefix="shared-", dir=self.volumes))
        os.chown(path, _ROOT_UID, _ROOT_UID)
        for namespace in namespaces:
            volume = _local_volume(path, "")
            volume["metadata"] = {"name": f"{namespace}-{name}"}
            spec = {
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": "",
                "volumeName": volume["metadata"]["name"],
                "resources": {"requests": {"storage": "1Gi"}},
            }
            metadata = {"name": name, "namespace": namespace}
            claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata}
            self.create(volume, {**claim, "spec": spec})

    def load_image(self, variant: image.Variant | None = None) -> None:
        """Build the image of the working tree, and give it to the first node."""
        variant = variant or image.Variant()
        archive = self.directory / f"image-{variant.tag}.tar"
        image.write_archive(archive, variant)
        self.ctr(self.pid, "images", "import", archive)
        archive.unlink()

    def ctr(self, node: int, *arguments: str | Path) -> None:
        """Run containerd's client on the node with this process 1."""
        until(
            "containerd listens", Path(f"/proc/{node}/root/run/containerd/containerd.sock").exists
        )
        inside = ("nsenter", "--target", str(node), "--user", "--mount", "--net", "--pid")
        self.output(*inside, "ctr", "--namespace", "k8s.io", *arguments)

    @contextmanager
    def further_servers(self, name: str) -> Generator[int]:
        """Run the servers of a further node, and yield its process 1. Its files are kept."""
        directory = self.directory / name
        if not directory.exists():
            directory.mkdir()
            files.write_for_further_node(directory, self.directory)
            _give_to_root(directory)
        with (
            _new_cgroups(f"{self.directory.name}-{name}") as cgroups,
            _confined(directory, self.pid, name, cgroups) as pid,
        ):
            yield pid

    def kill_pod(self, uid: str) -> None:
        """Kill all processes of a pod. Kubelet starts it again, with a new address."""
        processes.send(self.processes_of(uid), signal.SIGKILL)

    def processes_of(self, uid: str) -> set[int]:
        lists = self._pod_cgroup(uid).glob("*/cgroup.procs")
        return {int(pid) for file in lists for pid in file.read_text().split()}

    @contextmanager
    def frozen_pod(self, uid: str) -> Generator[None]:
        """Freeze all processes of a pod. Its kernel still accepts connections."""
        state = self._pod_cgroup(uid) / "freezer.state"
        state.write_text("FROZEN")
        try:
            yield
        finally:
            state.write_text("THAWED")

    @contextmanager
    def stopped_api_server(self) -> Generator[None]:
        servers = processes.titled(processes.descendants(self.pid), "kube-apiserver")
        assert servers
        processes.send(servers, signal.SIGSTOP)
        try:
            yield
        finally:
            processes.send(servers, signal.SIGCONT)

    def _pod_cgroup(self, uid: str) -> Path:
        [found] = (_own_cgroups()["freezer"] / self.directory.name).rglob(f"pod{uid}")
        return found

    def logs(self) -> str:
        """Return the end of each server's and each container's log."""
        nodes = [self.directory / "log", *sorted(self.directory.glob("node*/log"))]
        found = [file for node in nodes for file in sorted(node.glob("*.log"))]
        found += [file for node in nodes for file in sorted(node.glob("pods/*/*/*.log"))]
        ends = ((f, f.read_text().splitlines()[-40 if "pods" in f.parts else -3 :]) for f in found)
        return "\n".join(line[:300] for file, end in ends for line in (f"== {file}", *end))


@contextmanager
def running(*, node: bool) -> Generator[Cluster]:
    """Start a cluster. Meanwhile this thread, and the threads and processes that it starts, are in
    the node's network."""
    with ExitStack() as stack:
        # Not in memory: before Linux 6.6, tmpfs cannot hold an unprivileged user's overlays.
        directory = Path(tempfile.mkdtemp(prefix="pgregent-kubernetes-", dir="/var/tmp"))
        stack.callback(shutil.rmtree, directory)
        volumes = places.make_directory("volumes-")
        stack.callback(shutil.rmtree, volumes)
        files.write_all(directory)
        _give_to_root(directory)
        cgroups = stack.enter_context(_new_cgroups(directory.name)) if node else []
        pid = stack.enter_context(_servers(directory, cgroups))
        stack.enter_context(network_of(pid))
        cluster = Cluster(directory, volumes, pid)
        if node:
            cluster.load_image()
        checks = [("get", "--raw", "/readyz")]
        if node:
            checks += [
                ("wait", "--for", "condition=Ready", "node/node", "--timeout", "5s"),
                ("get", "configmap", "kube-root-ca.crt"),
                ("--server", f"https://{files.API_SERVICE}", "--request-timeout=1s", *checks[0]),
            ]
        try:
            for check in checks:
                until(
                    str(check),
                    lambda c=check: cluster.run("kubectl", *c).returncode == 0,
                    timeout=SLOW_S,
                )
        except AssertionError as error:
            raise AssertionError(f"{error}\n{cluster.logs()}") from None
        yield cluster


def _give_to_root(directory: Path) -> None:
    for path in (directory, *directory.rglob("*")):
        os.chown(path, _ROOT_UID, _ROOT_UID)


def _local_volume(path: Path, storage_class: str) -> dict[str, Any]:
    anywhere = {"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}
    spec = {
        "capacity": {"storage": "1Ti"},
        "storageClassName": storage_class,
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": str(path)},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
    }
    metadata = {"generateName": "volume-"}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}


def _environment(directory: Path, home: str) -> dict[str, str]:
    return {
        "PATH": f"{conda.bin_dir(conda.KUBERNETES)}:/usr/sbin:/usr/bin:/sbin:/bin",
        "HOME": f"{directory}/{home}",
        "KUBECONFIG": f"{directory}/admin.conf",
    }


@contextmanager
def _servers(directory: Path, cgroups: list[Path]) -> Generator[int]:
    """Run servers.sh in a new user namespace, with a node if there are cgroups."""
    with ExitStack() as stack:
        with subprocess.Popen(
            ["unshare", "--user", "sh", "-c", "echo; read _"], **_PIPES
        ) as holder:
            assert holder.stdout and holder.stdout.readline(), "cannot create a user namespace"
            for name in ("uid_map", "gid_map"):
                Path(f"/proc/{holder.pid}/{name}").write_text(f"0 {_ROOT_UID} 65536")
            mode = "node" if cgroups else "api"
            pid = stack.enter_context(_confined(directory, holder.pid, mode, cgroups))
        yield pid


@contextmanager
def _confined(directory: Path, holder: int, mode: str, cgroups: list[Path]) -> Generator[int]:
    """Run servers.sh in the user namespace of the process `holder`, and yield its pid."""
    with subprocess.Popen(  # Its exit closes the input of servers.sh, and waits.
        ["unshare", "--mount", "sh", "-ec", _CONFINE, "sh", str(holder), mode, *cgroups],
        cwd=directory,
        env=_environment(directory, "home"),
        start_new_session=True,
        **_PIPES,
    ) as outer:
        assert outer.stdout and outer.stdout.readline(), "servers.sh has failed"
        [pid] = (p.pid for p in processes.all_processes().values() if p.parent == outer.pid)
        yield pid


@contextmanager
def network_of(pid: int) -> Generator[None]:
    """Put this thread into the network namespace of a process."""

    def enter(descriptor: int) -> None:
        if ctypes.CDLL(None, use_errno=True).setns(descriptor, _CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "setns")

    with open("/proc/thread-self/ns/net") as own, open(f"/proc/{pid}/ns/net") as other:
        enter(other.fileno())
        try:
            yield
        finally:
            enter(own.fileno())


def _own_cgroups() -> dict[str, Path]:
    lines = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    named = {kind.removeprefix("name="): path.lstrip("/") for _, kind, path in lines if kind}
    return {kind: _CGROUPS / kind / path for kind, path in named.items()}


@contextmanager
def _new_cgroups(name: str) -> Generator[list[Path]]:
    made = [parent / name for parent in _own_cgroups().values()]
    try:
        for cgroup in made:
            cgroup.mkdir()
            for file in (cgroup / "cpuset.cpus", cgroup / "cpuset.mems"):
                if file.exists():
                    file.write_text((cgroup.parent / file.name).read_text())
            if (shares := cgroup / "cpu.shares").exists():
                shares.write_text("8192")  # Otherwise the whole cluster weighs as one process.
            for path in (cgroup, *cgroup.iterdir()):
                os.chown(path, _ROOT_UID, _ROOT_UID)
        yield made
    finally:
        until("the cluster's cgroups are empty", lambda: all(map(_remove_cgroup, made)))


def _remove_cgroup(cgroup: Path) -> bool:
    for inner, _, _ in os.walk(cgroup, topdown=False):
        with suppress(OSError):
            os.rmdir(inner)
    return not cgroup.exists()
