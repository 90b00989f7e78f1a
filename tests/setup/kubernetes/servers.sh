#!/bin/bash
# Process 1 of a node that cluster.py starts, in the directory with its files. It ends when its
# standard input does, and the kernel then ends all other processes.
#   servers.sh api     etcd and the API server
#   servers.sh node    also a node that runs pods
#   servers.sh node2   a further node, which joins once it has the network interface `uplink`
set -euo pipefail
name=${1/api/node}
node=$(grep " $name$" hosts | cut -d" " -f1)

if [ -w /proc/sys/vm/overcommit_memory ]; then
    echo "kubelet could change the machine's kernel settings" >&2
    exit 1
fi

serve() { "$@" &>"log/$1.log" </dev/null & }
after() { until kubectl "$@" &>/dev/null; do sleep 0.2; done; }

hostname "$name"
mount -t tmpfs tmpfs /run
mount --bind lib /var/lib
mount --bind log /var/log
mount --bind hosts /etc/hosts
[ ! -e /etc/resolv.conf ] || mount --bind /dev/null /etc/resolv.conf
ip link set lo up
# Without an address of its own, a bridge takes that of a pod, and changes it when the pod goes.
ip link add pods address "$(printf 02:00:00:00:00:%02x "${node##*.}")" up type bridge
ip address add $node/24 dev pods
ip route add 10.96.0.0/24 dev pods

if [ "$name" = node ]; then
    serve etcd --data-dir /run/etcd
    serve kube-apiserver --etcd-servers http://127.0.0.1:2379 \
        --bind-address $node --advertise-address $node --service-cluster-ip-range 10.96.0.0/24 \
        --tls-cert-file api.crt --tls-private-key-file api.key \
        --kubelet-client-certificate api.crt --kubelet-client-key api.key \
        --authorization-mode RBAC --token-auth-file tokens.csv \
        --service-account-issuer https://kubernetes.default.svc \
        --service-account-key-file api.crt --service-account-signing-key-file api.key
fi

start_kubelet() { serve kubelet --config kubelet.json --kubeconfig "$KUBECONFIG" --node-ip $node; }

start_further_node() {
    until ip link set uplink master pods up 2>/dev/null; do sleep 0.2; done
    start_kubelet
}

start_first_node() {
    local alone=(--kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0)
    after get --raw /readyz
    start_kubelet
    serve kube-controller-manager "${alone[@]}" --root-ca-file api.crt \
        --service-account-private-key-file api.key --flex-volume-plugin-dir /var/lib/plugins
    serve kube-scheduler "${alone[@]}"
    serve coredns -conf Corefile
    after get node node
    serve kube-proxy --config proxy.json
}

if [ "$1" != api ]; then
    mount -t sysfs sysfs /sys
    mount -t tmpfs tmpfs /sys/fs/cgroup
    for controller in $(cut -d: -f2 /proc/self/cgroup); do
        mount --mkdir -t cgroup -o "${controller/name=/none,name=}" cgroup \
            "/sys/fs/cgroup/${controller#name=}"
    done
    mount --make-rshared /
    serve containerd --config containerd.toml
    if [ "$name" = node ]; then start_first_node; else start_further_node; fi &
fi
echo started
read -r || true
