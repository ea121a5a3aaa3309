# shellcheck shell=bash
# What the scripts that run JavaScript share.

# Installs the packages of a directory with a package-lock.json, unless they are current.
npm_install() { # directory
    if ! command -v npm >/dev/null; then
        echo "there is no npm: install Node 20 or later, or run scripts/setup" >&2
        exit 1
    elif ! cmp --silent "$1/package-lock.json" "$1/node_modules/installed.json"; then
        echo "installing the packages of $1" >&2
        npm ci --silent --no-audit --no-fund --prefix "$1"
        cp "$1/package-lock.json" "$1/node_modules/installed.json"
    fi
}

# Sets WARLOCKD to a program that it builds, unless it is set.
build_warlockd() { # the directory of the profile, options of cargo...
    if [[ -z ${WARLOCKD:-} ]]; then
        if [[ $1 == dist ]]; then scripts/dist; else cargo build --locked "${@:2}"; fi
        WARLOCKD=${CARGO_TARGET_DIR:-target}/$1/warlockd
    fi
    WARLOCKD=$(realpath "$WARLOCKD")
    export WARLOCKD
}
