#!/usr/bin/env bash
# Checks the console in crates/warlock-gateway/console, and tests it in Chromium against real nodes.
# It needs Node 26 and Chromium, and installs its packages in tests/console/node_modules.
#
#   scripts/console.sh                prettier, eslint, tsc, and the browser tests
#   scripts/console.sh --lint         without the browser tests
#   scripts/console.sh --test         only the browser tests
#   scripts/console.sh --prepare      installs what the tests need
#   scripts/console.sh --run NAME     then runs NAME.test.js; it builds nothing, and many can run
#   scripts/console.sh --fix          lets prettier rewrite the sources, and then the same
#   scripts/console.sh --shots DIR    saves a screenshot of every page, light, dark and narrow
#   scripts/console.sh --bench        measures page loads, and writes beside 20 open consoles
#
# WARLOCKD names the program to test; the default is a debug build, or dist for --bench.
# CHROMIUM names the browser, unless it is `chromium-headless-shell` or `chromium` on the path.
# With FULL=1, one test has a million keys.
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib/npm.bash
source scripts/lib/npm.bash

readonly TESTS=tests/console SOURCES=crates/warlock-gateway/console
readonly TOOLS=$TESTS/node_modules/.bin

readonly OTHERS=(tests/harness/*.mjs benches/applications/*.cjs tests/soak/clients/*.?js)

lint() { # --check or --write
    $TOOLS/prettier --log-level warn --config $TESTS/package.json "$1" \
        "$SOURCES/**/*.{js,css}" "$TESTS/*.js" "${OTHERS[@]}"
    $TOOLS/eslint --config $TESTS/eslint.config.js $SOURCES $TESTS/*.js "${OTHERS[@]}"
    $TOOLS/tsc --project $TESTS
}

run_tests() {
    local file status=0
    build_warlockd
    for file in "$TESTS"/*.test.js; do run_test_file "$file" || status=1; done
    return $status
}

if [[ ${1:-} != --run ]]; then npm_install $TESTS; fi
case "${1:-}:$#" in
    :0) lint --check; run_tests ;;
    --test:1) run_tests ;;
    --prepare:1) ;;
    --run:2) run_test_file "$TESTS/$2.test.js" ;;
    --lint:1) lint --check ;;
    --fix:1) lint --write ;;
    --shots:2)
        build_warlockd
        node $TESTS/shots.js "$2"
        ;;
    --bench:1) build_warlockd dist && node $TESTS/bench.js ;;
    *)
        echo "usage: scripts/console.sh [--lint | --test | --fix | --shots DIR | --bench | ...]" >&2
        exit 2
        ;;
esac
