#!/usr/bin/env bash
# Builds and checks the web package in crates/warlock-web, and tests it in Node and Chromium against
# real nodes. It needs Node 20. The tests need root, because their machines are network namespaces.
#
#   scripts/web.sh                 prettier, eslint, tsc, and the short form of the tests
#   scripts/web.sh --full          the same, with the sizes and durations of the design
#   scripts/web.sh --lint          without the tests
#   scripts/web.sh --fix           lets prettier rewrite the sources, and then the same
#   scripts/web.sh --build         only builds the package and the examples
#   scripts/web.sh --pack DIR      writes an archive for `npm install` into DIR
#   scripts/web.sh --bench [NAME]  runs the benchmarks, or one of objects, apps and traffic
#
# WARLOCKD names the program to test; the default is a debug build, or a release build for --bench.
# CHROMIUM names the browser, unless it is `chromium` on the path.
set -o errexit -o nounset -o pipefail
readonly CALLER=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib/npm.bash
source scripts/lib/npm.bash

readonly PACKAGE=crates/warlock-web

tool() { # name, arguments...
    env --chdir=$PACKAGE "node_modules/.bin/$1" "${@:2}"
}

build() {
    npm run --silent --prefix $PACKAGE build
    tool vite build --logLevel warn examples/queue
    tool vite build --logLevel warn examples/shopping
}

lint() { # --check or --write
    tool prettier --log-level warn "$1" src examples tests ./eslint.config.js '!**/dist'
    tool eslint .
    tool tsc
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
    build_warlockd debug --workspace --bins
    isolated node --test --test-concurrency=1 --test-reporter=spec $PACKAGE/tests/*.test.js
    # It needs the package registry.
    node --test --test-reporter=spec $PACKAGE/tests/archive.js
}

npm_install $PACKAGE
case "${1:-}:$#" in
    :0) build; lint --check; run_tests ;;
    --full:1) build; lint --check; FULL=1 run_tests ;;
    --lint:1) build; lint --check ;;
    --fix:1) build; lint --write ;;
    --build:1) build ;;
    --pack:2)
        directory=$(cd "$CALLER" && mkdir --parents "$2" && realpath "$2")
        echo "$directory/$(cd $PACKAGE && npm pack --silent --pack-destination "$directory")"
        ;;
    --bench:[12])
        build
        build_warlockd release --release
        isolated node $PACKAGE/tests/bench.js "${@:2}"
        ;;
    *)
        echo "usage: scripts/web.sh [--full | --lint | --fix | --build | --pack DIR | --bench]" >&2
        exit 2
        ;;
esac
