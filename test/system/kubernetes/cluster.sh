#!/usr/bin/env bash
# Runs Kubernetes with five kubelets in three zones on this host, without pulling an image. Needs root, Debian 12 with cgroup v1, micromamba,
# and Node as nodejs.org builds it.
#
#   cluster.sh up FOLDER                      downloads the programs into FOLDER, and starts the cluster
#   source FOLDER/env                         sets PATH, KUBECONFIG and BUILD_IMAGE for this cluster
#   cluster.sh build FOLDER DOCKERFILE TAG    builds an image from the current folder, and loads it into the nodes
#   cluster.sh down FOLDER                    ends all processes, and removes their cgroups and FOLDER
#
# Nothing is installed outside of FOLDER, which also has the logs. The control plane runs in namespaces of its own, whose network has no
# way out, and each node runs in further namespaces inside of these. The cluster does not enforce network policies.
set -euo pipefail
shopt -s inherit_errexit

SELF=$(realpath "$0")
DIR=$(realpath --canonicalize-missing "${2:?usage: cluster.sh up|build|down FOLDER}")
NODES=(1 2 3 4 5)
BASE_IMAGE=docker.io/library/node:26-slim
VOLUMES_PER_NODE=30
UNSHARE=(unshare --mount --pid --uts --ipc --cgroup --fork --kill-child --mount-proc)
export PATH=$DIR/conda/bin:$PATH:/usr/sbin:/sbin KUBECONFIG=$DIR/kubeconfig

up() {
  mkdir "$DIR"
  download
  configure
  cgroups_of "quorate-$$" >"$DIR/cgroups"
  (enter_cgroups <"$DIR/cgroups" && exec setsid "${UNSHARE[@]}" --net "$SELF" run_control "$DIR") &>"$DIR/control.log" </dev/null &
  echo $! >"$DIR/pid"
  retry "$DIR/bin/kubectl" get --raw /readyz
  volumes | "$DIR/bin/kubectl" create --filename - >/dev/null
  build_base_image
  for n in "${NODES[@]}"; do retry "$DIR/bin/kubectl" wait --for condition=Ready node "node-$n"; done
}

down() {
  [ -e "$DIR" ] || return 0
  [ -d "$DIR/debs" ] || { echo "$DIR is not the folder of a cluster" >&2; exit 2; }
  # After a reboot, the id can belong to another process.
  if grep --quiet --no-messages --fixed-strings "$DIR" "/proc/$(cat "$DIR/pid")/cmdline"; then kill -KILL "$(cat "$DIR/pid")"; fi
  for cgroup in $(cat "$DIR/cgroups"); do
    [ ! -d "$cgroup" ] || retry find "$cgroup" -depth -type d -delete
  done
  rm -rf "$DIR"
}

build() {
  # The build has no network, so this fills the cache of npm first.
  npm install --global --silent --ignore-scripts --prefix "$DIR/unused" --cache "$DIR/npm" ./quorate-*.tgz
  inside buildah bud --quiet --pull-never --isolation chroot --ulimit "nofile=$(ulimit -Hn):$(ulimit -Hn)" --ulimit nproc=4096:4096 \
    --volume "$DIR/npm:/root/.npm" --file "$1" --tag "docker.io/library/$2" "$PWD"
  load "docker.io/library/$2"
}

# --- Steps of "up"

download() {
  mkdir -p "$DIR"/debs/{tools/partial,base} "$DIR/npm"
  apt-get update -qq
  apt-get install -qq --download-only --no-install-recommends -o "Dir::Cache::archives=$DIR/debs/tools" \
    buildah containerd containernetworking-plugins iproute2 nftables runc
  (cd "$DIR/debs/base" && apt-get download -qq libc6 libgcc-s1 dash coreutils tar libselinux1 libacl1 libattr1 libpcre2-8-0 libgmp10 \
    libstdc++6 libatomic1)
  mkdir -p "$DIR"/tools/{usr,etc}
  for part in tools base; do find "$DIR/debs/$part" -name '*.deb' -exec dpkg --extract {} "$DIR/$part" \;; done
  micromamba create --quiet --yes --prefix "$DIR/conda" --channel conda-forge kubernetes-server=1.34.3 kubernetes-client=1.34.3 coredns etcd
}

configure() {
  mkdir "$DIR/bin"
  printf '#!/bin/sh\nexec nsenter --net=/proc/$(cat %s/pid)/ns/net %s/conda/bin/kubectl "$@"\n' "$DIR" "$DIR" >"$DIR/bin/kubectl"
  chmod +x "$DIR/bin/kubectl"
  cat >"$DIR/env" <<END
export PATH="$DIR/bin:\$PATH" KUBECONFIG="$KUBECONFIG" KUBECACHEDIR="$DIR/cache" BUILD_IMAGE='"$SELF" build "$DIR" "\$1" "\$2"'
END
  export KUBECACHEDIR=$DIR/cache
  local token
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >"$DIR/tokens"
  openssl genrsa -out "$DIR/accounts.key" 2048
  cat >"$KUBECONFIG" <<END
apiVersion: v1
kind: Config
clusters: [{ name: local, cluster: { server: "https://10.77.0.1:6443", insecure-skip-tls-verify: true } }]
users: [{ name: admin, user: { token: "$token" } }]
contexts: [{ name: local, context: { cluster: local, user: admin } }]
current-context: local
END
  # The cache keeps the old address of a restarted pod for 30 seconds, as in most clusters.
  cat >"$DIR/Corefile" <<END
.:53 {
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG local
    ttl 30
  }
  cache 30
}
END
}

volumes() {
  cat <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: local, annotations: { storageclass.kubernetes.io/is-default-class: "true" } }
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
END
  for n in "${NODES[@]}"; do for v in $(seq $VOLUMES_PER_NODE); do
    mkdir -p "$DIR/volumes/$n-$v"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: volume-$n-$v }
spec:
  storageClassName: local
  capacity: { storage: 40Gi }
  accessModes: [ReadWriteOnce]
  local: { path: $DIR/volumes/$n-$v }
  nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/hostname, operator: In, values: [node-$n] }] }] } }
END
  done; done
}

# Builds a stand-in for the official image of Node. It also serves as the sandbox of each pod.
build_base_image() {
  local root=$DIR/base container name
  rm -rf "$root/usr/share"
  # The image gets the Node and the npm of this host.
  install -D "$(node --print process.execPath)" "$root/usr/local/bin/node"
  mkdir -p "$root/usr/local/lib/node_modules"
  cp -r "$(dirname "$(realpath "$(command -v npm)")")/.." "$root/usr/local/lib/node_modules/npm"
  for name in npm npx; do ln -s "../lib/node_modules/npm/bin/$name-cli.js" "$root/usr/local/bin/$name"; done
  mkdir -p "$root"/{root,home/node} && install --directory --mode 1777 "$root/tmp"
  ln -sf dash "$root/bin/sh"
  printf 'root:x:0:0::/root:/bin/sh\nnode:x:1000:1000::/home/node:/bin/sh\n' >"$root/etc/passwd"
  printf 'root:x:0:\nnode:x:1000:\n' >"$root/etc/group"
  echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
  printf 'offline=true\nregistry=%s\n' "$(npm config get registry)" >"$root/root/.npmrc"
  container=$(inside buildah from scratch)
  inside buildah copy --quiet "$container" "$root" /
  inside buildah config --env PATH=/usr/local/bin:/usr/bin:/bin --cmd 'sleep infinity' "$container"
  inside buildah commit --quiet --rm "$container" $BASE_IMAGE >/dev/null
  load $BASE_IMAGE
}

load() {
  inside buildah push --quiet "$1" "docker-archive:$DIR/image.tar:$1"
  for n in "${NODES[@]}"; do
    retry test -S "$DIR/node-$n/containerd.sock"
    inside ctr --address "$DIR/node-$n/containerd.sock" --namespace k8s.io images import "$DIR/image.tar" >/dev/null
  done
  rm "$DIR/image.tar"
}

# --- The first processes of the namespaces

run_control() {
  isolate control
  mount -t overlay overlay -o "lowerdir=$DIR/tools/usr:/usr" /usr
  mount -t overlay overlay -o "lowerdir=$DIR/tools/etc:/etc" /etc
  ip link add bridge type bridge
  ip address add 10.77.0.1/24 dev bridge
  ip link set bridge up
  start etcd --data-dir /var/lib/etcd --unsafe-no-fsync
  start kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir /var/lib/certificates --advertise-address 10.77.0.1 \
    --token-auth-file "$DIR/tokens" --authorization-mode AlwaysAllow --kubelet-preferred-address-types InternalIP \
    --service-account-issuer local --service-account-key-file "$DIR/accounts.key" --service-account-signing-key-file "$DIR/accounts.key" \
    --service-cluster-ip-range 10.79.0.0/24 --feature-gates PodTopologyLabelsAdmission=true
  retry kubectl get --raw /readyz
  start kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --flex-volume-plugin-dir /var/lib/plugins
  start kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
  start coredns -conf "$DIR/Corefile"
  for n in "${NODES[@]}"; do
    ip netns add "node-$n"
    ip link add "node-$n" master bridge up type veth peer name eth0 netns "node-$n"
    ip route add "10.78.$n.0/24" via "10.77.0.1$n"
    (enter_cgroups < <(cgroups_of "node-$n") && exec nsenter --net="/run/netns/node-$n" "${UNSHARE[@]}" "$SELF" run_node "$DIR" "$n") &
  done
  wait
}

run_node() {
  isolate "node-$1"
  ip address add "10.77.0.1$1/24" dev eth0
  ip link set eth0 up
  ip route add default via 10.77.0.1
  for n in "${NODES[@]}"; do [ "$n" = "$1" ] || ip route add "10.78.$n.0/24" via "10.77.0.1$n"; done
  echo 1 >/proc/sys/net/ipv4/ip_forward
  # The kubelet insists on these settings of the kernel. It gets private files, so that the host stays as it is.
  for setting in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1; do
    echo "${setting#*=}" >"/run/${setting//\//-}"
    mount --bind "/run/${setting//\//-}" "/proc/sys/${setting%=*}"
  done
  configure_node "$1"
  start containerd --config /run/containerd.toml
  retry test -S "$HERE/containerd.sock"
  start kubelet --config /run/kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "10.77.0.1$1" --node-labels "topology.kubernetes.io/zone=zone-$(($1 % 3))"
  start kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode nftables --oom-score-adj 0 --conntrack-max-per-core 0
  wait
}

# Root may lack CAP_SYS_RESOURCE, so nothing asks for a lower OOM score or for more open files.
configure_node() {
  mkdir /run/cni
  cat >/run/cni/pods.conflist <<END
{ "cniVersion": "1.0.0", "name": "pods",
  "plugins": [{ "type": "bridge", "isDefaultGateway": true, "ipam": { "type": "host-local", "subnet": "10.78.$1.0/24" } }] }
END
  cat >/run/containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
grpc.address = "$HERE/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "$BASE_IMAGE"
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "/run/cni" }
END
  cat >/run/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$HERE/containerd.sock
cgroupDriver: cgroupfs
protectKernelDefaults: true
failSwapOn: false
oomScoreAdj: 0
maxOpenFiles: $(ulimit -Hn)
makeIPTablesUtilChains: false
volumePluginDir: /var/lib/plugins
clusterDNS: [10.77.0.1]
clusterDomain: cluster.local
resolvConf: ""
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
evictionHard: { memory.available: 1Mi }
imageGCHighThresholdPercent: 100
END
}

# --- Helpers

# Gives the new namespaces a host name, their own view of the cgroups, and empty folders for all that programs write.
isolate() {
  [ $$ = 1 ] || { echo "$1 would change this host, because it runs outside of its namespaces" >&2; exit 2; }
  HERE=$DIR/$1
  hostname "$1"
  local cgroups
  cgroups=$(awk '$3 ~ /^cgroup2?$/ && !seen[$2]++ { print $2, $3, $4 }' /proc/mounts)
  mount --make-rshared /
  mount -t sysfs sysfs /sys
  mount -t tmpfs tmpfs /sys/fs/cgroup
  while read -r path type options; do mkdir -p "$path" && mount -t "$type" -o "$options" cgroup "$path"; done <<<"$cgroups"
  mount -t tmpfs tmpfs /run
  for folder in lib log tmp; do mkdir -p "$HERE/$folder" && mount --bind "$HERE/$folder" "/var/$folder"; done
  ip link set lo up
}

# Prints the path of a child of our own cgroup, for each hierarchy of cgroup v1.
cgroups_of() {
  awk -F: -v name="$1" '{ sub(/^name=/, "", $2); print "/sys/fs/cgroup/" ($2 == "" ? "unified" : $2) $3 "/" name }' /proc/self/cgroup
}

# Creates the cgroups on the standard input, and moves this shell into them.
enter_cgroups() {
  while read -r cgroup; do
    mkdir "$cgroup"
    for file in cpuset.cpus cpuset.mems; do [ ! -e "$cgroup/$file" ] || cat "$cgroup/../$file" >"$cgroup/$file"; done
    # Otherwise the whole cluster would get as much processor time as one other process of the host.
    [ ! -e "$cgroup/cpu.shares" ] || echo 20480 >"$cgroup/cpu.shares"
    echo $BASHPID >"$cgroup/cgroup.procs"
  done
}

start() { "$@" &>"$HERE/$1.log" & }

inside() { nsenter --target "$(pgrep --parent "$(cat "$DIR/pid")")" --mount --net --pid "$@"; }

retry() {
  for _ in $(seq 120); do "$@" &>/dev/null && return || sleep 1; done
  "$@"
}

case $1 in
  up | down | build | run_control | run_node) "$1" "${@:3}" ;;
  *) echo "unknown command: $1" >&2; exit 2 ;;
esac
