# shellcheck shell=bash
# Machines that have the Debian package, for the stages systemd-check and archive-check.

# shellcheck source=scripts/lib/machines.bash
source scripts/lib/machines.bash

readonly STAGE=${0##*/} PAGE=docs/operating/install.md

# Runs the stage again in namespaces of its own, and returns only there.
isolate_stage() { # its arguments...
    local group
    if (($$ == 1)); then return; fi
    group=$(own_group)
    if ((EUID != 0)) || [[ ! -x /usr/lib/systemd/systemd || ! -w $group/cgroup.procs ]]; then
        skip_stage "it needs root, the package systemd and a writable cgroup2"
    fi
    isolated "$group" "scripts/stages/$STAGE" "$@"
    exit
}

skip_stage() { # reason
    echo "SKIPPED $STAGE: $1"
    if [[ -n ${WARLOCK_TEST_STRICT:-} ]]; then exit 1; fi
    exit 0
}

# Prints the first line of the file that runs this command with sudo, without sudo and comment.
line_for() { # start of the command, file
    sed --quiet --regexp-extended "/^ *sudo $1/{s/^ *sudo //;s/ +#.*//;p;q}" "$2" | grep . ||
        { echo "$STAGE: $2 has no line 'sudo $1'" >&2 && return 1; }
}

make_package() { # directory of the programs
    CARGO_TARGET_DIR=/run/package TMPDIR=/run DPKG_DEB_COMPRESSOR_TYPE=none \
        scripts/package --no-archive --programs "$1" >/dev/null
}

set_up() { # machines
    local machine install
    install=$(line_for 'apt install' "$PAGE")
    for machine in "$@"; do
        create_machine "$machine"
        # The package recommends them.
        install -D --mode=644 {,"$MACHINES/$machine/root"}/etc/ssl/certs/ca-certificates.crt
        power_on "$machine"
    done
    for machine in "$@"; do
        await_boot "$machine"
        ln /run/package/debian/*.deb "$MACHINES/$machine/root/root"
        enter "$machine" "$install"
    done
}

# Cuts the power of all machines at once, and deletes their files.
destroy() { # machines
    local machine
    for machine in "$@"; do pkill -KILL --parent "${running[machine]}"; done
    for machine in "$@"; do
        wait "${running[machine]}" 2>/dev/null || true
        ip link set "machine$machine" down
        umount "$MACHINES/$machine/root"/{usr,var/lib/dpkg}
        rm --recursive --force --one-file-system "${MACHINES:?}/$machine"
    done
}
