# shellcheck shell=bash
# Makes a minimal Debian tree with debootstrap, and runs commands in it.

readonly TREE_PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
# The release of Debian that Warlock is tested on.
# shellcheck disable=SC2034 # the stages use it
IMAGE_RELEASE=$(sed --quiet 's/^FROM debian:\([a-z]*\).*/\1/p' config/Dockerfile)

# The tree downloads as this machine does: it gets its mirror and apt's settings for it.
create_tree() { # release, tree, options of debootstrap...
    local mirror
    echo "${0##*/}: creating a minimal Debian $1"
    # shellcheck disable=SC2016 # apt expands it
    mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' |
        grep --max-count=1 '/debian/\?$') || true
    # If debootstrap is killed, its mounts end with their namespace.
    unshare --mount debootstrap --variant=minbase "${@:3}" "$1" "$2" ${mirror:+"$mirror"} \
        >"$2.log" || { tail "$2.log" && return 1; }
    apt-config dump | sed --quiet --regexp-extended '/^Acquire::(https?::|Check-)/Ip' \
        >"$2/etc/apt/apt.conf.d/downloads"
}

# Runs a command as root in the tree. No process or mount outlives it.
in_tree() { # tree, command...
    unshare --mount --pid --fork --kill-child --mount-proc="$1/proc" \
        env --ignore-environment "PATH=$TREE_PATH" DEBIAN_FRONTEND=noninteractive chroot "$@"
}

# Makes the tree the root of new namespaces until stop_tree. It has a loopback of its own, and
# downloads through slirp4netns with this machine's resolver, certificates and proxies.
start_tree() { # tree, directory of this machine, where to mount it read-only
    install -D --mode=644 "${SSL_CERT_FILE:-/etc/ssl/certs/ca-certificates.crt}" \
        "$1/etc/ssl/certs/ca-certificates.crt"
    cp /etc/hosts "$1/etc"
    # slirp4netns forwards this address to the resolver of this machine.
    echo 'nameserver 10.0.2.3' >"$1/etc/resolv.conf"
    # The shell stays as the first process, which reaps the orphans.
    # shellcheck disable=SC2016 # the inner shell expands these
    setpriv --pdeathsig KILL unshare --net --mount --pid --kill-child bash -ec '
        mount --rbind "$0" "$0" && cd "$0"
        mount --mkdir --bind --read-only "$1" ".$2"
        mount --types proc proc proc
        mount --types sysfs --read-only sysfs sys
        mount --types devpts devpts dev/pts
        pivot_root . . && umount --lazy .
        touch /run/started
        while sleep 1d; do :; done' "$@" &
    tree_processes=($!)
    until [[ -e $1/run/started ]]; do kill -0 "$!" || return; sleep 0.1; done
    tree_init=$(pgrep --parent "$!")
    setpriv --pdeathsig KILL slirp4netns --configure --disable-host-loopback "$tree_init" tap0 \
        >"$1.log" 2>&1 &
    tree_processes+=($!)
    until grep --quiet ^tap0 "/proc/$tree_init/net/route"; do
        kill -0 "$!" || { cat "$1.log" && return 1; }
        sleep 0.1
    done
}

in_started_tree() { # command to run as root...
    local proxies
    mapfile -t proxies < <(env | grep --ignore-case --extended-regexp '^(https?|no)_proxy=')
    nsenter --target "$tree_init" --net --mount --pid \
        env --ignore-environment "PATH=$TREE_PATH" "${proxies[@]}" "$@"
}

stop_tree() {
    if [[ -z ${tree_processes:-} ]]; then return; fi
    { kill -KILL "${tree_processes[@]}" || true; wait; } 2>/dev/null
    tree_processes=()
}

# Starts a single node with the command, on a network of its own. The node must store a key, stop
# with exit status 0, and have the key after a restart.
serves() { # tree, user:group, command...
    printf '+ as %s: %s\n' "$2" "${*:3}"
    # shellcheck disable=SC2016 # the inner shell expands these
    unshare --net --mount --pid --fork --kill-child --mount-proc="$1/proc" \
        env --ignore-environment "PATH=$TREE_PATH" bash -o errexit -c '
            ip link set lo up
            as_user=(chroot "--userspec=$1" "$0")
            for request in "SET lock:42 worker-a" PING; do
                "${as_user[@]}" "${@:2}" &
                "${as_user[@]}" warlock-admin wait-ready --timeout 1m
                "${as_user[@]}" warlock-admin exec $request
                test "$("${as_user[@]}" warlock-admin exec GET lock:42)" = worker-a
                kill -TERM $!
                wait $!
            done' "$@"
}
