# shellcheck shell=bash disable=SC2154 # packages and servers are set by the caller
# The part of scripts/setup that installs the Debian packages in the array `packages`.

unpacked_programs=${servers%/*}/debug

install_packages() {
    local apt=(env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get --quiet=2)
    if ((EUID != 0)); then apt=(sudo "${apt[@]}"); fi
    if ! command -v "${apt[0]}" >/dev/null; then
        echo "setup: there is no sudo: as root, run: apt-get install ${packages[*]}" >&2
        return 1
    fi
    echo "setup: installing ${packages[*]}"
    # Run level 1 keeps packaged servers from being started as services.
    "${apt[@]}" update && "${apt[@]}" install --yes --no-install-recommends "${packages[@]}"
}

# A newcomer may have no root, no network or no Debian. Only cc and make are indispensable.
install_what_is_possible() {
    # Root unpacks redis-server too: its package enables a service on the port of warlockd.
    if [[ " ${packages[*]} " == *" redis-server "* ]] && ((EUID == 0)) && unpack_redis; then
        read -ra packages <<<"${packages[*]/#redis-server/}"
        if ((${#packages[@]} == 0)); then return; fi
    fi
    if ((EUID == 0)) && command -v apt-get >/dev/null && install_packages; then return; fi
    if ! command -v cc >/dev/null; then
        echo "setup: there is no C compiler (cc): install the package build-essential or gcc" >&2
        exit 1
    fi
    if ! command -v make >/dev/null; then
        echo "setup: there is no make, which builds the allocator: install the package make" >&2
        exit 1
    fi
    local package missing=()
    for package in "${packages[@]}"; do
        if [[ $package != redis-* ]] || ! unpack_redis; then missing+=("$package"); fi
    done
    if ((${#missing[@]} > 0)); then
        echo "setup: going on without these, so what needs them is skipped: ${missing[*]}" >&2
        echo "setup: on Debian, run: sudo apt-get install ${missing[*]}" >&2
    fi
}

# Unpacks the system's Redis and the libraries that it lacks, without root, and puts redis-cli and
# redis-server beside the programs of scripts/dev.
unpack_redis() (
    if [[ -x $unpacked_programs/redis-server ]]; then exit; fi
    command -v apt-get >/dev/null && place=$(mktemp --directory) || exit
    trap 'rm --recursive --force "$place"' EXIT
    if ((EUID == 0)); then chown _apt "$place"; fi
    echo "setup: unpacking Redis into $servers/redis"
    apt=(apt-get --quiet=2 -o Debug::NoLocking=1 -o "Dir::State::Lists=$place/lists"
        -o "Dir::Cache=$place")
    mkdir --parents "$place"/{lists,archives}/partial "$servers/redis" "$unpacked_programs" &&
        "${apt[@]}" update 2>/dev/null &&
        "${apt[@]}" install --download-only --reinstall --no-install-recommends \
            redis-server redis-tools || exit
    for package in "$place"/archives/*.deb; do
        dpkg-deb --extract "$package" "$servers/redis" || exit
    done
    libraries=$servers/redis/usr/lib/$(cc -print-multiarch)
    for name in redis-cli redis-benchmark redis-check-rdb redis-server; do
        printf '#!/usr/bin/env bash\nLD_LIBRARY_PATH=%q exec %q "$@"\n' \
            "$libraries" "$servers/redis/usr/bin/$name" >"$unpacked_programs/$name"
        chmod +x "$unpacked_programs/$name"
    done
)
