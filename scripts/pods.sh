#!/usr/bin/env bash
# Plays config/kubernetes.yaml without Kubernetes: three network namespaces are the pods, run its
# command as its user, and find each other by name. Then all of them get new addresses at once, and
# one of them once more, as pods do. As in the manifest, only volumes are writable. Needs root.
set -o errexit -o nounset -o pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

cargo build --quiet --locked --workspace --bins --profile test
programs=$(realpath "${CARGO_TARGET_DIR:-target}/debug")
command=$(sed --quiet '/- >-/,/^          ports:/{/>-\|ports:/!p}' config/kubernetes.yaml |
    tr --squeeze-repeats '\n ' ' ')
scratch=$(sed --quiet '/name: data/!s/.*mountPath: \(.*\) }/\1/p' config/kubernetes.yaml)
place=$(mktemp --directory)
readonly NETWORK=10.213.75 BRIDGE=warlock-pods DOMAIN=locks.svc.cluster.local
nodes=()

clean() {
    local status=$?
    if ((status != 0)); then tail --lines 20 "$place"/log-*; fi
    for pid in "${nodes[@]}"; do kill -TERM "$pid" 2>/dev/null || true; done
    wait
    for pod in 0 1 2; do ip netns delete "$BRIDGE-$pod" 2>/dev/null || true; done
    ip link delete "$BRIDGE" 2>/dev/null || true
    rm --recursive --force "$place"
}
trap clean EXIT

# Gives pod $1 the address that ends with $2, and its name with it.
address() {
    local pod=$1 own=$NETWORK.$2 name="warlock-$1.warlock-nodes"
    ip -n "$BRIDGE-$pod" address flush dev eth0
    ip -n "$BRIDGE-$pod" address add "$own/24" dev eth0
    # In place: the pods have this very file.
    grep --invert-match "$name" "$place/hosts" >"$place/others" || true
    { cat "$place/others" && echo "$own $name $name.$DOMAIN"; } >"$place/hosts"
}

start() {
    local pod=$1
    # shellcheck disable=SC2016 # the shell of the pod is to see these
    ip netns exec "$BRIDGE-$pod" unshare --mount sh -c '
        mount --bind "$1/hosts" /etc/hosts
        mount --bind "$1/bin" /mnt
        mount --types tmpfs pods /var/lib
        mkdir /var/lib/warlock
        mount --bind "$1/volume-$2" /var/lib/warlock
        mount --types tmpfs --read-only pods /tmp
        for path in $4; do mount --types tmpfs pods "$path"; done
        export HOSTNAME="warlock-$2" NAMESPACE=locks PATH="/mnt:$PATH" TMPDIR=
        cd /
        exec setpriv --reuid 10001 --regid 10001 --clear-groups sh -c "mktemp && $3"
    ' pod "$place" "$pod" "$command" "$scratch" >>"$place/log-$pod" 2>&1 &
    nodes[pod]=$!
}

stop() {
    kill -TERM "${nodes[$1]}"
    wait "${nodes[$1]}"
}

# Runs warlock-admin in pod $1, as kubectl exec does.
inside() {
    nsenter --target "${nodes[$1]}" --net --mount /mnt/warlock-admin --timeout 60s "${@:2}"
}

# Runs it outside the pods, as the user of an application, against the address that ends with $1.
admin() {
    WARLOCK_PASSWORD=swordfish "$programs/warlock-admin" --timeout 60s \
        --addr "redis://app@$NETWORK.$1:6379" "${@:2}"
}

ip link add "$BRIDGE" type bridge
ip address add "$NETWORK.1/24" dev "$BRIDGE"
ip link set "$BRIDGE" up
# The user of the pods may not see where the project is.
install -D --mode=755 --target-directory="$place/bin" "$programs"/{warlockd,warlock-admin}
echo '127.0.0.1 localhost' >"$place/hosts"
for pod in 0 1 2; do
    ip netns add "$BRIDGE-$pod"
    ip link add "pod-$pod" type veth peer name eth0 netns "$BRIDGE-$pod"
    ip link set "pod-$pod" master "$BRIDGE" up
    ip -n "$BRIDGE-$pod" link set lo up
    ip -n "$BRIDGE-$pod" link set eth0 up
    install --directory --owner=10001 --group=10001 "$place/volume-$pod"
    address "$pod" "1$pod"
done

echo "pods: founding"
for pod in 0 1 2; do start "$pod"; done
# The pod has its namespaces once its command has written something.
until [[ -s $place/log-0 ]]; do sleep 0.1; done
inside 0 wait-ready
echo "pods: a client is denied until it has a user"
status=0
"$programs/warlock-admin" --addr "$NETWORK.10:6379" exec SET lock stranger || status=$?
((status == 13))
credentials=/var/lib/warlock/admin.credentials
inside 0 secure init --out "$credentials"
inside 0 --credentials "$credentials" exec ACL SETUSER app on '>swordfish' '~*' '&*' +@all
admin 11 wait-ready
admin 11 exec SET lock holder NX PX 3600000
[[ $(admin 10 --json status) == *"warlock-0.warlock-nodes.$DOMAIN:6379"* ]]
echo "pods: all of them move"
for pod in 0 1 2; do stop "$pod"; done
for pod in 0 1 2; do address "$pod" "2$pod" && start "$pod"; done
admin 20 wait-ready
[[ $(admin 21 exec GET lock) == holder ]]
echo "pods: one of them moves"
stop 1
address 1 31
start 1
admin 31 wait-ready
until admin 22 check; do sleep 0.2; done
[[ $(admin 31 exec GET lock) == holder ]]
echo "pods: the lock was there all the time"
