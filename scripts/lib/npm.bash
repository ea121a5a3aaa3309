# shellcheck shell=bash
# What the scripts that run JavaScript share.

# Runs a command, unless the files that it reads and writes are as it has left them. Of several
# scripts that call it at once, one runs the command and the others wait.
refresh() { # a name, the paths of those files in one word, command...
    local stamp=${CARGO_TARGET_DIR:-target}/javascript/${1//\//-}.stamp
    mkdir --parents "${stamp%/*}"
    (
        flock 9
        if [[ $(fingerprint "$2") != "$(cat "$stamp" 2>/dev/null)" ]]; then
            "${@:3}"
            fingerprint "$2" >"$stamp"
        fi
    ) 9>"$stamp.lock"
}

fingerprint() { # paths in one word, which need not exist
    # shellcheck disable=SC2086 # they are split
    { find $1 -type f -exec cksum {} + 2>/dev/null || true; } | sort | cksum
}

require_node() {
    if (($(node --print 'parseInt(process.versions.node)' 2>/dev/null || echo 0) < 26)); then
        echo "install Node 26 or newer with npm, for example from nodejs.org" >&2
        exit 1
    fi
}

# Installs the packages of a directory with a package-lock.json.
npm_install() { # directory
    require_node
    refresh "$1" "$1/package-lock.json $1/node_modules/.package-lock.json" \
        npm ci --silent --no-audit --no-fund --prefix "$1"
}

# Builds crates/warlock-web/dist, except for the WebAssembly module.
build_web_package() {
    local it=crates/warlock-web
    npm_install $it
    refresh package "$it/src $it/*.js* $it/dist/*.js $it/dist/*/*.js" \
        npm run --silent --prefix $it build
}

# Runs one file of tests. It builds nothing.
run_test_file() { # file, optionally a command that runs Node...
    local program=${WARLOCKD:-${CARGO_TARGET_DIR:-target}/debug/warlockd}
    program=$(realpath --canonicalize-existing "$program") || return
    WARLOCKD=$program "${@:2}" node --test-reporter=spec "$1"
}

# Sets WARLOCKD to a program that it builds, unless it is set. The default shares the tests' build.
# shellcheck disable=SC2120 # the argument is optional
build_warlockd() { # optionally the profile: release or dist
    local profile=${1:-debug} packages=(--locked --package warlock-server --package warlock-admin)
    if [[ -z ${WARLOCKD:-} ]]; then
        case $profile in
            debug) cargo build "${packages[@]}" --bins --examples ;;
            dist) scripts/dist ;;
            *) cargo build "${packages[@]}" --profile "$profile" ;;
        esac
        WARLOCKD=${CARGO_TARGET_DIR:-target}/$profile/warlockd
    fi
    WARLOCKD=$(realpath "$WARLOCKD")
    export WARLOCKD
}
