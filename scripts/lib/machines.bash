# shellcheck shell=bash
# Containers with systemd as process 1, for the stages systemd-check, archive-check and
# readme-check. Machine N has the address 10.0.0.N.

readonly WAIT_SECONDS=240 MACHINE_PATH=/usr/sbin:/usr/bin MACHINES=/run/machines
running=()

# Prints the directory of this shell's control group.
own_group() {
    findmnt --types cgroup2 --first-only --noheadings --output TARGET | tr --delete '\n' || true
    sed --quiet 's/^0:://p' /proc/self/cgroup
}

# Runs the command in new namespaces. Its network has no way out, and no process or mount of it
# outlives this shell. Only empty control groups survive SIGKILL; the next run removes them.
isolated() { # the control group to nest in, command...
    local old
    for old in "$1"/warlock-machines-*; do
        if [[ -d $old && ! -d /proc/${old##*-} ]]; then remove_group "$old"; fi
    done
    export MACHINES_GROUP=$1/warlock-machines-$$
    mkdir "$MACHINES_GROUP"
    trap 'kill -KILL $(jobs -p) 2>/dev/null || true; remove_group "$MACHINES_GROUP"' EXIT
    setpriv --pdeathsig KILL unshare --net --mount --pid --kill-child --mount-proc "${@:2}" &
    wait "$!"
}

remove_group() { retry find "$1" -depth -type d -delete; }

# Repeats a command until it succeeds, and leaves its output in `retried`.
retry() {
    local deadline=$((SECONDS + WAIT_SECONDS))
    until retried=$("$@" 2>&1); do
        if ((SECONDS > deadline)); then echo "gave up on '$*': $retried" >&2 && return 1; fi
        sleep 0.5
    done
}

# All files of the machines are in memory, and go away with the mount namespace.
prepare_machines() {
    mount --types tmpfs --options mode=755 machines /run
    ip link add machines up type bridge
    mkdir "$MACHINES"
    trap 'if (($? != 0)); then print_journals; fi' EXIT
}

print_journals() {
    local root
    for root in "$MACHINES"/*/root; do
        [[ -d $root ]] || continue
        printf '\n--- console and journal of %s\n' "$(<"$root/etc/hostname")"
        tail --lines=20 "$root/../console" || true
        journalctl --directory="$root/var/log/journal" --no-pager --lines=100 || true
    done
}

# It has overlays on this machine's /usr and package database, and an /etc and /var of its own.
create_machine() { # number
    local place=$MACHINES/$1 root=$MACHINES/$1/root part name
    mkdir --parents "$root"/{dev,proc,sys,run,root,tmp,var/{log/{apt,journal},cache/apt}} \
        "$root"/etc/apt/{apt.conf,preferences,sources.list}.d
    for part in usr var/lib/dpkg; do
        mkdir --parents "$root/$part" "$place"/{upper,scratch}/"$part"
        mount --types overlay machine "$root/$part" \
            --options "lowerdir=/$part,upperdir=$place/upper/$part,workdir=$place/scratch/$part"
    done
    for name in /bin /sbin /lib*; do ln --symbolic "usr$name" "$root$name"; done
    cp --archive /etc/{alternatives,ld.so.cache,os-release} "$root/etc"
    # These forbid packages to start services, index all manual pages, and name unknown groups.
    rm --force "$root"/{usr/sbin/policy-rc.d,var/lib/dpkg/{triggers/File,statoverride}}
    systemd-sysusers --root="$root" basic.conf 2>/dev/null
    connect_machine "$1"
}

# Makes a machine from a tree that has systemd.
copy_machine() { # number, tree
    local place=$MACHINES/$1
    mkdir --parents "$place"/{root,upper,scratch}
    mount --types overlay machine "$place/root" \
        --options "lowerdir=$2,upperdir=$place/upper,workdir=$place/scratch"
    connect_machine "$1"
}

connect_machine() { # number
    local root=$MACHINES/$1/root
    echo "machine$1" >"$root/etc/hostname"
    printf '127.0.0.1 localhost\n127.0.1.1 machine%s\n' "$1" >"$root/etc/hosts"
    systemd-id128 new >"$root/etc/machine-id"
    ip netns add "machine$1"
    ip link add "machine$1" up master machines type veth peer name eth0 netns "machine$1"
    printf 'address add 10.0.0.%s/24 dev eth0\nlink set eth0 up\nlink set lo up\n' "$1" |
        ip -netns "machine$1" -batch -
}

power_on() { # number
    local group=$MACHINES_GROUP/machine$1
    if [[ -d $group ]]; then remove_group "$group"; fi
    mkdir "$group"
    (
        echo 0 >"$group/cgroup.procs"
        exec nsenter "--net=/run/netns/machine$1" \
            unshare --mount --pid --uts --ipc --cgroup --kill-child \
            setsid scripts/stages/systemd-boot "$MACHINES/$1/root"
    ) >>"$MACHINES/$1/console" 2>&1 &
    running[$1]=$!
}

await_boot() { retry on "$1" systemctl is-active multi-user.target; } # number

power_off() { # number
    # The machine may end this command before it returns.
    on "$1" systemctl --no-block --no-wall start poweroff.target || true
    retry test ! -d "/proc/${running[$1]}"
    wait "${running[$1]}"
}

cut_power() { # number
    pkill -KILL --parent "${running[$1]}"
    wait "${running[$1]}" 2>/dev/null || true
    ip link set "machine$1" down
}

on() { # number, command to run as root...
    local init
    init=$(pgrep --parent "${running[$1]}" --exact systemd) || return
    timeout --verbose --kill-after=10 "$WAIT_SECONDS" nsenter --target "$init" --all \
        env --ignore-environment --chdir=/root "PATH=$MACHINE_PATH" HOME=/root "${@:2}" </dev/null
}

prints() { # pattern of the output, machine, command...
    local output
    output=$(on "${@:2}" 2>&1) || true
    # shellcheck disable=SC2053 # it is a pattern
    [[ $output == $1 ]] || { echo "expected '$1', got '$output'" && return 1; }
}
replies() { # filter of jq that must hold, machine, arguments of warlock-admin...
    local output
    output=$(on "$2" warlock-admin --json "${@:3}") || true
    jq --null-input --exit-status "input | $1" <<<"$output" || { echo "$output" && return 1; }
}

# Shows a command line, and runs it.
enter() { echo "machine$1# $2" >&2 && on "$1" bash -c "$2"; } # machine, command line
