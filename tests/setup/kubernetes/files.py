"""Writes the configuration files of the servers that servers.sh starts."""

import json
import secrets
import subprocess
from collections.abc import Mapping
from pathlib import Path

NODE = "10.244.0.1"
API_SERVICE = "10.96.0.1"
REPOSITORY, TAG = "localhost/pgregent", "test"
FURTHER_NODES = {"node2": 128, "node3": 160}
"""The last byte of each node's address. Its pods get the addresses that follow."""
_PODS = "10.244.0.0/24"
_ROOTLESS = {"KubeletInUserNamespace": True}


def write_all(directory: Path) -> None:
    """Write the first node's files."""
    subprocess.run(
        [
            *("openssl", "req", "-x509", "-nodes", "-days", "365", "-subj", "/CN=kubernetes"),
            *("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"),
            *("-addext", f"subjectAltName=IP:{NODE},IP:{API_SERVICE},DNS:kubernetes.default.svc"),
            *("-keyout", directory / "api.key", "-out", directory / "api.crt"),
        ],
        check=True,
        capture_output=True,
    )
    token = secrets.token_hex(16)
    further = "".join(f"{_address(last)} {name}\n" for name, last in FURTHER_NODES.items())
    files = {
        "hosts": f"127.0.0.1 localhost\n{NODE} node\n{further}",
        "tokens.csv": f"{token},admin,admin,system:masters\n",
        "admin.conf": _kubeconfig(directory, token),
        "kubelet.json": _kubelet(directory),
        "proxy.json": _proxy(directory),
        "cni/pods.conflist": _pod_network(),
        "Corefile": _corefile(directory),
    }
    _write(directory, files)


def write_for_further_node(directory: Path, first: Path) -> None:
    """Write the files of the node that is named like `directory`. `first` has the first node's."""
    files = {name: (first / name).read_text() for name in ("hosts", "admin.conf", "kubelet.json")}
    own = FURTHER_NODES[directory.name]
    _write(directory, {**files, "cni/pods.conflist": _bridge(own + 1, own + 31, is_gateway=False)})


def _write(directory: Path, own: Mapping[str, object]) -> None:
    """Add what all nodes have, also the directories that become /var/lib and /var/log."""
    for name in ("lib", "log", "cni"):
        (directory / name).mkdir()
    files = {
        "servers.sh": Path(__file__).with_name("servers.sh").read_text(),
        "containerd.toml": _containerd(directory),
        **own,
    }
    for name, content in files.items():
        (directory / name).write_text(content if isinstance(content, str) else json.dumps(content))
    (directory / "admin.conf").chmod(0o600)


def _kubeconfig(directory: Path, token: str) -> object:
    server = {"server": f"https://{NODE}:6443", "certificate-authority": f"{directory}/api.crt"}
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": server}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }


def _oom_score() -> int:
    """Return this process's `oom_score_adj`, which the unprivileged servers cannot lower."""
    return int(Path("/proc/self/oom_score_adj").read_text())


def _kubelet(directory: Path) -> object:
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "featureGates": {**_ROOTLESS, "KubeletCrashLoopBackOffMax": True},
        # Otherwise each kill of a pod doubles the time until it runs again.
        "crashLoopBackOff": {"maxContainerRestartPeriod": "1s"},
        # By default, a changed Secret reaches a pod after a minute.
        "syncFrequency": "4s",
        "authentication": {"x509": {"clientCAFile": f"{directory}/api.crt"}},
        "authorization": {"mode": "AlwaysAllow"},
        "cgroupDriver": "cgroupfs",
        "oomScoreAdj": _oom_score(),
        "failSwapOn": False,
        "makeIPTablesUtilChains": False,
        "resolvConf": "",
        "clusterDNS": [NODE],
        "clusterDomain": "cluster.local",
        "volumePluginDir": "/var/lib/plugins",
        "imageGCHighThresholdPercent": 100,
        "evictionHard": {"memory.available": "50Mi"},
    }


def _proxy(directory: Path) -> object:
    return {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "featureGates": _ROOTLESS,
        "clientConnection": {"kubeconfig": f"{directory}/admin.conf"},
        "mode": "nftables",
        # So that pods reach each other through a Service, also without br_netfilter.
        "nftables": {"masqueradeAll": True},
        "clusterCIDR": _PODS,
        "oomScoreAdj": _oom_score(),
        "conntrack": {"maxPerCore": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
    }


def _pod_network() -> object:
    return _bridge(2, min(FURTHER_NODES.values()) - 1, is_gateway=True)


def _address(last_byte: int) -> str:
    return f"10.244.0.{last_byte}"


def _bridge(first: int, last: int, *, is_gateway: bool) -> object:
    """All nodes share one subnet, and the first node's kube-proxy serves them all."""
    own = {"rangeStart": _address(first), "rangeEnd": _address(last)}
    ipam = {
        "type": "host-local",
        "ranges": [[{"subnet": _PODS, "gateway": NODE, **own}]],
        "routes": [{"dst": "10.96.0.0/24", "gw": NODE}],
    }
    bridge = {"type": "bridge", "bridge": "pods", "isGateway": is_gateway, "hairpinMode": True}
    return {"cniVersion": "1.0.0", "name": "pods", "plugins": [{**bridge, "ipam": ipam}]}


def _containerd(directory: Path) -> str:
    return f"""\
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{REPOSITORY}:{TAG}"
disable_apparmor = true
restrict_oom_score_adj = true
cni = {{bin_dir = "/usr/lib/cni", conf_dir = "{directory}/cni"}}
"""


def _corefile(directory: Path) -> str:
    """Return CoreDNS's configuration. As in many clusters, the name of a replaced pod keeps its old
    address for 30 s."""
    return f"""\
. {{
    bind {NODE}
    kubernetes cluster.local {{
        kubeconfig {directory}/admin.conf test
        ttl 30
    }}
    cache 30
}}
"""
