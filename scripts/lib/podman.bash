# shellcheck shell=bash
# A podman that needs neither systemd nor an image registry. It keeps all its state in `work`, which
# is removed at the end. For the stages image-check and compose-check.

work=$(mktemp --directory)
remove_work() {
    podman rm --all --force --time=0 >/dev/null || true
    # The monitor of an `exec` ends after exit_command_delay, and writes to `work` once more.
    timeout 30 pidwait --full "^[^ ]*conmon .*$work/" || true
    findmnt --list --noheadings --output=TARGET | grep "^$work/" | sort --reverse |
        xargs --no-run-if-empty umount --lazy || true
    rm --recursive --force --one-file-system "$work"
}
trap remove_work EXIT

export CONTAINERS_CONF=$work/containers.conf CONTAINERS_STORAGE_CONF=$work/storage.conf
export CONTAINERS_REGISTRIES_CONF=$work/registries.conf
# Podman's own limits may be higher than the caller can grant.
cat >"$CONTAINERS_CONF" <<END
[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[network]
network_backend = "netavark"
network_config_dir = "$work/networks"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
exit_command_delay = 3
lock_type = "file"
tmp_dir = "$work/engine"
END
# An overlay cannot lie on another, such as the root directory of a container.
driver=overlay
if [[ $(stat --file-system --format=%T "$work") == overlayfs ]]; then driver=vfs; fi
cat >"$CONTAINERS_STORAGE_CONF" <<END
[storage]
driver = "$driver"
graphroot = "$work/storage"
runroot = "$work/run"
END
printf '[[registry]]\nlocation = "docker.io"\nblocked = true\n' >"$CONTAINERS_REGISTRIES_CONF"

# Makes a tree the local image with the name of an official one.
import_tree() { # tree, name:tag, options of podman import...
    tar --create --directory="$1" . |
        podman import --quiet --change "ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin" "${@:3}" - \
            "docker.io/library/$2"
}

# The base of config/Dockerfile, such as debian:bookworm-slim.
# shellcheck disable=SC2034 # the caller uses it
base_image=$(sed --quiet 's/^FROM \(debian:.*\)/\1/p' config/Dockerfile)
