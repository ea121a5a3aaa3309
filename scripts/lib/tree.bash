# shellcheck shell=bash
# Runs commands in a Debian tree made by debootstrap. For the stages package-check and static-check.

readonly TREE_PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

# Runs a command as root in the tree. No process or mount outlives it.
in_tree() { # tree, command...
    unshare --mount --pid --fork --kill-child --mount-proc="$1/proc" \
        env --ignore-environment "PATH=$TREE_PATH" DEBIAN_FRONTEND=noninteractive chroot "$@"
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
