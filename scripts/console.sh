#!/usr/bin/env bash
# Checks the console in crates/warlock-gateway/console, and tests it in Chromium against real nodes.
# It needs Node 20 and Chromium, and installs its packages in tests/console/node_modules.
#
#   scripts/console.sh                prettier, eslint, tsc, and the browser tests
#   scripts/console.sh --lint         without the browser tests
#   scripts/console.sh --fix          lets prettier rewrite the sources, and then the same
#   scripts/console.sh --shots DIR    saves a screenshot of every page, light, dark and narrow
#   scripts/console.sh --bench        measures page loads, and writes beside 20 open consoles
#
# WARLOCKD names the program to test; the default is a debug build, or a release build for --bench.
# CHROMIUM names the browser, unless it is `chromium` on the path.
set -o errexit -o nounset -o pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly TESTS=tests/console SOURCES=crates/warlock-gateway/console
readonly TOOLS=$TESTS/node_modules/.bin

install() {
    if ! cmp --silent $TESTS/package-lock.json $TESTS/node_modules/installed.json; then
        npm ci --silent --no-audit --no-fund --prefix $TESTS
        cp $TESTS/package-lock.json $TESTS/node_modules/installed.json
    fi
}

lint() { # --check or --write
    $TOOLS/prettier --log-level warn --config $TESTS/package.json "$1" \
        "$SOURCES/**/*.{js,css}" "$TESTS/*.js"
    $TOOLS/eslint --config $TESTS/eslint.config.js $SOURCES $TESTS/*.js
    $TOOLS/tsc --project $TESTS
}

program() { # debug or release, options of cargo...
    if [[ -z ${WARLOCKD:-} ]]; then
        cargo build --quiet --locked "${@:2}"
        export WARLOCKD=${CARGO_TARGET_DIR:-target}/$1/warlockd
    fi
}

install
case "${1:-}:$#" in
    :0)
        lint --check
        program debug --workspace --bins
        node --test --test-concurrency=1 --test-reporter=spec $TESTS/*.test.js
        ;;
    --lint:1) lint --check ;;
    --fix:1) lint --write ;;
    --shots:2) program debug --workspace --bins && node $TESTS/shots.js "$2" ;;
    --bench:1) program release --release && node $TESTS/bench.js ;;
    *)
        echo "usage: scripts/console.sh [--lint | --fix | --shots DIR | --bench]" >&2
        exit 2
        ;;
esac
