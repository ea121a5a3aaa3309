#!/usr/bin/env bash
# Builds and checks the web package in crates/warlock-web, and tests it in Node and Chromium against
# real nodes. It needs Node 26. The tests need root, because their machines are network namespaces.
#
#   scripts/web.sh                 prettier, eslint, tsc, and the short form of the tests
#   scripts/web.sh --test NAME     only the tests in tests/NAME.test.js
#   scripts/web.sh --full [NAME]   the tests with their full sizes, which takes about an hour
#   scripts/web.sh --prepare       installs and builds what the tests need, except for warlockd
#   scripts/web.sh --run NAME      then runs one file; it builds nothing, and many can run at once
#   scripts/web.sh --lint          without the tests
#   scripts/web.sh --fix           lets prettier rewrite the sources, and then the same
#   scripts/web.sh --build [NAME]  only builds the package, and all examples or one
#   scripts/web.sh --pack DIR      writes an archive for `npm install` into DIR; with
#                                  --without-rooms after DIR, it needs no WebAssembly compiler
#   scripts/web.sh --record COMMIT records a release: see docs/internals/releases.md
#   scripts/web.sh --bench [NAME]  runs the benchmarks, or one: objects, apps, traffic, backlogs
#   scripts/web.sh --bench-rooms   what `scripts/bench rooms [--quick]` runs
#
# WARLOCKD names the program to test; the default is a debug build, or dist for --bench.
# CHROMIUM and FIREFOX name the browsers, unless they are `chromium` and `firefox-esr` on the path.
# Tests that hide no tab prefer `chromium-headless-shell`. WARLOCK_SEED selects other random cases.
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
readonly CALLER=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib/npm.bash
source scripts/lib/npm.bash
# shellcheck source=scripts/lib/web-build.bash
source scripts/lib/web-build.bash

lint() { # --check or --write
    build_web_package
    tool prettier --log-level warn "$1" src examples tests '*.config.js' '!**/dist'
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
    # The shell stays as process 1, which collects orphans.
    WARLOCK_TEST_ISOLATED=1 unshare --net --mount --pid --fork --kill-child --mount-proc \
        sh -ec 'mount --types tmpfs tmpfs /run; ip link set lo up; "$@"; exit' sh "$@"
}

run() { # name
    run_test_file "$PACKAGE/tests/$1.test.js" isolated && return
    echo "to repeat: WARLOCK_SEED=${WARLOCK_SEED:-0} ${FULL:+FULL=1 }scripts/web.sh --test $1" >&2
    return 1
}

run_tests() { # optionally a name or a pattern
    local file status=0
    prepare
    build_warlockd
    # shellcheck disable=SC2231 # the name may be a pattern
    for file in "$PACKAGE"/tests/${1:-*}.test.js; do
        run "$(basename "$file" .test.js)" || status=1
    done
    return $status
}

record() { # commit
    npm_install "$PACKAGE"
    SOURCES=$(mktemp --directory)
    trap 'rm --recursive --force "$SOURCES"' EXIT
    git archive "$1:$PACKAGE" | tar --extract --directory "$SOURCES"
    ln --symbolic "$PWD/$PACKAGE/node_modules" "$SOURCES/"
    npm run --silent --prefix "$SOURCES" build
    export WARLOCKD=${WARLOCK_RELEASES:-${CARGO_TARGET_DIR:-target}/releases}/$1/warlockd
    isolated node "$PACKAGE"/tests/releases/record.js "$1" "$SOURCES"
}

case "${1:-}:$#" in
    :0) lint --check; run_tests ;;
    --test:2) run_tests "$2" ;;
    --full:[12]) FULL=1 run_tests "${@:2}" ;;
    --prepare:1) prepare ;;
    --run:2) run "$2" ;;
    --lint:1) lint --check ;;
    --fix:1) lint --write ;;
    --build:[12]) build "${@:2}" ;;
    --pack:[23]) pack "$(cd "$CALLER" && mkdir --parents "$2" && realpath "$2")" "${@:3}" ;;
    --record:2) record "$2" ;;
    --bench-rooms:[12])
        build chat
        build_warlockd dist
        isolated node "$PACKAGE"/tests/bench-rooms.js "${@:2}"
        ;;
    --bench:[12])
        build
        build_warlockd dist
        isolated node "$PACKAGE"/tests/bench.js "${@:2}"
        ;;
    *)
        echo "usage: scripts/web.sh [--test NAME | --full | --lint | --fix | --pack DIR | ...]" >&2
        exit 2
        ;;
esac
