#!/usr/bin/env bash
# Builds and checks the web package in crates/warlock-web, and tests it in Node and Chromium against
# real nodes. It needs Node 20. The tests need root, because their machines are network namespaces.
#
#   scripts/web.sh                 prettier, eslint, tsc, and the short form of the tests
#   scripts/web.sh --test NAME     only the tests in tests/NAME.test.js
#   scripts/web.sh --full [NAME]   the tests with their full sizes, which takes about an hour
#   scripts/web.sh --lint          without the tests
#   scripts/web.sh --fix           lets prettier rewrite the sources, and then the same
#   scripts/web.sh --build [NAME]  only builds the package, and all examples or one
#   scripts/web.sh --pack DIR      writes an archive for `npm install` into DIR; with
#                                  --without-rooms after DIR, it needs no WebAssembly compiler
#   scripts/web.sh --record COMMIT records a release: see docs/internals/releases.md
#   scripts/web.sh --bench [NAME]  runs the benchmarks, or one: objects, apps, traffic, backlogs
#   scripts/web.sh --bench-rooms   what `scripts/bench rooms [--quick]` runs
#
# WARLOCKD names the program to test; the default has the profile deep, or dist for --bench.
# CHROMIUM and FIREFOX name the browsers, unless they are `chromium` and `firefox-esr` on the path.
set -o errexit -o nounset -o pipefail
readonly CALLER=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib/npm.bash
source scripts/lib/npm.bash

readonly PACKAGE=crates/warlock-web

tool() { # name, arguments...
    env --chdir=$PACKAGE "node_modules/.bin/$1" "${@:2}"
}

build() { # the examples, or none for all
    local example all=(queue shopping chat)
    if [[ ${1:-chat} == chat ]]; then scripts/stages/wasm.sh; fi
    npm run --silent --prefix $PACKAGE build
    for example in "${@:-${all[@]}}"; do tool vite build --logLevel warn "examples/$example"; done
}

lint() { # --check or --write
    tool prettier --log-level warn "$1" src examples tests ./eslint.config.js '!**/dist'
    tool eslint .
    tool tsc
    tool tsc --project tests/releases
    scripts/stages/wasm.sh --clippy
}

# Browsers and nodes announce themselves by multicast, which must not leave this machine.
isolated() { # command...
    if ((EUID != 0)); then
        echo "web.sh: the tests need root for network namespaces; --lint does not" >&2
        exit 2
    fi
    unshare --net --mount --pid --fork --kill-child --mount-proc bash $PACKAGE/tests/isolate.sh "$@"
}

run_tests() {
    build_warlockd deep --workspace --bins --profile deep
    # A new project with the packed archive, and the same tools as the package.
    PROJECT=$(mktemp --directory)
    trap 'rm --recursive --force "$PROJECT"' EXIT
    jq '{type, devDependencies: .devDependencies | {vite, typescript, yjs, "y-websocket"}}' \
        $PACKAGE/package.json >"$PROJECT/package.json"
    npm install --silent --prefer-offline --no-audit --prefix "$PROJECT" "$(pack "$PROJECT")"
    export PROJECT
    # shellcheck disable=SC2086 # the name may be a pattern
    isolated node --test --test-concurrency=1 --test-reporter=spec $PACKAGE/tests/${1:-*}.test.js
}

record() { # commit
    SOURCES=$(mktemp --directory)
    trap 'rm --recursive --force "$SOURCES"' EXIT
    git archive "$1:$PACKAGE" | tar --extract --directory "$SOURCES"
    ln --symbolic "$PWD/$PACKAGE/node_modules" "$SOURCES/"
    npm run --silent --prefix "$SOURCES" build
    export WARLOCKD=${WARLOCK_RELEASES:-${CARGO_TARGET_DIR:-target}/releases}/$1/warlockd
    isolated node $PACKAGE/tests/releases/record.js "$1" "$SOURCES"
}

pack() { # directory, optionally --without-rooms
    local name options=()
    if [[ ${2:-} == --without-rooms ]]; then
        npm run --silent --prefix $PACKAGE build && options=(--ignore-scripts)
    fi
    name=$(cd $PACKAGE && npm pack --silent --pack-destination "$1" "${options[@]}") || return
    echo "$1/$name"
}

npm_install $PACKAGE
case "${1:-}:$#" in
    :0) build; lint --check; run_tests ;;
    --test:2) build; run_tests "$2" ;;
    --full:[12]) build; FULL=1 run_tests "${@:2}" ;;
    --lint:1) build; lint --check ;;
    --fix:1) build; lint --write ;;
    --build:[12]) build "${@:2}" ;;
    --pack:[23]) pack "$(cd "$CALLER" && mkdir --parents "$2" && realpath "$2")" "${@:3}" ;;
    --record:2) record "$2" ;;
    --bench-rooms:[12])
        build chat
        build_warlockd dist
        isolated node $PACKAGE/tests/bench-rooms.js "${@:2}"
        ;;
    --bench:[12])
        build
        build_warlockd dist
        isolated node $PACKAGE/tests/bench.js "${@:2}"
        ;;
    *)
        echo "usage: scripts/web.sh [--test NAME | --full | --lint | --fix | --pack DIR | ...]" >&2
        exit 2
        ;;
esac
