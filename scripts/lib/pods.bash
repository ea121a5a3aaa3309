# shellcheck shell=bash
# Runs the pods of a manifest without Kubernetes. Each is a network namespace that runs the pod's
# command as its user, and finds the others by name. As in the manifest, only volumes are writable.

readonly NETWORK=10.213.75 BRIDGE=warlock-pods DOMAIN=locks.svc.cluster.local
place=$(mktemp --directory)
nodes=()

clean() {
    local status=$?
    if ((status != 0)); then tail --lines 20 "$place"/log-*; fi
    for pid in "${nodes[@]}"; do kill -TERM "$pid" 2>/dev/null || true; done
    wait
    for pod in 0 1 2 3; do ip netns delete "$BRIDGE-$pod" 2>/dev/null || true; done
    ip link delete "$BRIDGE" 2>/dev/null || true
    rm --recursive --force "$place"
}

prepare() { # directory of the programs
    trap clean EXIT
    ip link add "$BRIDGE" type bridge
    ip link set "$BRIDGE" up
    # The user of the pods may not see where the project is.
    install -D --mode=755 --target-directory="$place/bin" "$1"/warlock{d,-admin,-archive}
    install --directory "$place"/secrets/{security,backup,founders}
    # The Service leads to the second pod.
    printf '127.0.0.1 localhost\n%s warlock warlock.locks.svc\n' "$NETWORK.11" >"$place/hosts"
    for pod in 0 1 2 3; do
        ip netns add "$BRIDGE-$pod"
        ip link add "pod-$pod" type veth peer name eth0 netns "$BRIDGE-$pod"
        ip link set "pod-$pod" master "$BRIDGE" up
        ip -n "$BRIDGE-$pod" link set lo up
        ip -n "$BRIDGE-$pod" link set eth0 up
    done
}

# Gives all pods empty volumes and their first addresses.
renew_pods() {
    rm --force "$place/secrets/founders/founders"
    for pod in 0 1 2 3; do
        rm --recursive --force "$place/volume-$pod"
        install --directory --owner=10001 --group=10001 "$place/volume-$pod"
        address "$pod" "1$pod"
    done
}

# Takes the command and the readiness probe of the next pods from the manifest on standard input.
apply() {
    local manifest
    manifest=$(cat)
    command=$(sed --quiet '/- >-/,/^          ports:/{/>-\|ports:/!p}' <<<"$manifest" |
        tr --squeeze-repeats '\n ' ' ')
    probe=$(sed --quiet '/readinessProbe/{n;s/.*path: \([^,]*\),.*/\1/p}' <<<"$manifest")
    scratch=$(sed --quiet '/name: tmp/s/.*mountPath: \(.*\) }/\1/p' <<<"$manifest")
}

# Gives pod $1 the address that ends with $2, and its name with it.
address() {
    local pod=$1 own=$NETWORK.$2 name="warlock-$1.warlock-nodes"
    ip -n "$BRIDGE-$pod" address flush dev eth0
    ip -n "$BRIDGE-$pod" address add "$own/24" dev eth0
    # In place: the pods have this very file.
    grep --invert-match "$name" "$place/hosts" >"$place/others" || true
    { cat "$place/others" && echo "$own $name $name.$DOMAIN"; } >"$place/hosts"
}

# Becomes a container of pod $1 that runs the shell command $2.
become() {
    # shellcheck disable=SC2016 # the shell of the pod is to see these
    exec ip netns exec "$BRIDGE-$1" unshare --mount sh -ec '
        mount --bind "$1/bin" /mnt
        mount --types tmpfs pods /var/lib
        mkdir /var/lib/warlock /var/lib/changes /var/lib/work
        mount --bind "$1/volume-$2" /var/lib/warlock
        mount --types overlay pods /etc \
            --options lowerdir=/etc,upperdir=/var/lib/changes,workdir=/var/lib/work
        mount --bind "$1/hosts" /etc/hosts
        mount --mkdir --bind --read-only "$1/secrets" /etc/warlock
        mount --types tmpfs --read-only pods /tmp
        for path in $4; do mount --types tmpfs pods "$path"; done
        export HOSTNAME="warlock-$2" NAMESPACE=locks PATH="/mnt:$PATH" TMPDIR=
        export WARLOCK_CLUSTER_FOUNDERS_FILE=/etc/warlock/founders/founders
        cd /
        exec setpriv --reuid 10001 --regid 10001 --clear-groups sh -ec "$3"
    ' pod "$place" "$1" "$2" "$scratch"
}

start() { # pod
    become "$1" "mktemp && $command" >>"$place/log-$1" 2>&1 &
    nodes[$1]=$!
}

stop() { # pod
    kill -TERM "${nodes[$1]}"
    wait "${nodes[$1]}"
}

# Runs a shell command in a pod, as kubectl exec does.
inside() { (become "$1" "$2"); }

await_page() { # path, pods
    local pod
    for pod in "${@:2}"; do
        inside "$pod" "curl --silent --fail --noproxy '*' --retry 90 --retry-delay 1 \
            --retry-all-errors http://127.0.0.1:9379$1"
    done
}

await_ready() { await_page "$probe" "$@" >/dev/null; } # pods

# Writes the record, as the setup pod does. scripts/stages/chart --server runs that itself.
found() { # pods
    await_page /founder "$@" >"$place/founders"
    mv "$place/founders" "$place/secrets/founders/"
}
