#!/usr/bin/env bash
# Checks the Python sources, and tests the package in crates/warlock-python against real nodes. It
# installs its tools in target/tools.
#
#   scripts/python.sh                     ruff and mypy
#   scripts/python.sh --test [OPTION...]  the tests of the installed wheel, with options of pytest
#   scripts/python.sh --full              their long forms, also with the oldest redis-py
#   scripts/python.sh --install           only installs the tools and the wheel
#   scripts/python.sh --record COMMIT     records a release: see docs/internals/releases.md
#
# WARLOCKD names the program to test; the default is a debug build. The tests need Node 20, because
# they run the fault scenarios against the TypeScript client too.
set -o errexit -o nounset -o pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib/npm.bash
source scripts/lib/npm.bash

readonly PACKAGE=crates/warlock-python OLDEST_REDIS=5.0.0
# Drivers of foreign libraries and of ptrace. They have no type hints.
readonly UNTYPED=(':!tests/clients' ':!tests/libraries' ':!tests/src/machine/hold_thread.py')

tools=${CARGO_TARGET_DIR:-target}/tools/python
scratch=$(mktemp --directory)
trap 'rm --recursive --force "$scratch"' EXIT

pip() { "$tools/bin/python" -m pip --quiet --disable-pip-version-check "$@"; }

install_tools() {
    [[ -x $tools/bin/python ]] || python3 -m venv "$tools"
    pip install mypy==2.5.0 ruff==0.17.8 pytest==9.2.0 redis==8.2.1 gevent==26.9.0 eventlet==0.41.4
}

lint() {
    local sources
    mapfile -t sources < <(git ls-files --cached --others --exclude-standard '*.py' "${UNTYPED[@]}")
    "$tools/bin/ruff" check --no-cache --line-length 100 "${sources[@]}"
    "$tools/bin/ruff" format --check --no-cache --line-length 100 "${sources[@]}"
    "$tools/bin/mypy" --strict --cache-dir "$tools/cache" "${sources[@]}"
}

install_wheel() {
    pip wheel --no-deps --wheel-dir "$scratch" ./$PACKAGE
    pip install --no-deps --force-reinstall "$scratch"/*.whl
}

# The repository is a new one, so that it has the changes that are not committed.
install_from_git() { # directory, other requirements...
    git init --quiet "$scratch/repository"
    local git=(git --git-dir="$scratch/repository/.git" -c user.name=test -c user.email=test@test)
    "${git[@]}" --work-tree=. add $PACKAGE
    "${git[@]}" commit --quiet --no-gpg-sign --message=test
    pip install --target "$@" "git+file://$scratch/repository#subdirectory=$PACKAGE"
}

record() { # commit
    local url
    url="git+file://$PWD@$(git rev-parse "$1")#subdirectory=$PACKAGE"
    pip install --no-deps --target "$scratch/released" "$url"
    echo "# Recorded from $1 by scripts/python.sh. Do not edit." >"$scratch/list"
    echo "install $PACKAGE" >>"$scratch/list"
    PYTHONPATH=$scratch/released "$tools/bin/python" $PACKAGE/tests/interface.py >>"$scratch/list"
    cp "$scratch/list" "tests/releases/$1/python.list"
}

pytest() { timeout --foreground 1800 "$tools/bin/pytest" --quiet $PACKAGE/tests "$@"; }

run_tests() { # the tests to repeat with the oldest redis-py, options of pytest...
    build_warlockd deep --workspace --bins --profile deep
    npm_install crates/warlock-web
    npm run --silent --prefix crates/warlock-web build
    install_wheel
    pytest "${@:2}"
    if (($# > 1)); then return; fi
    "$tools/bin/pytest" --quiet -p no:cacheprovider tests/soak
    install_from_git "$scratch/oldest" redis==$OLDEST_REDIS
    PYTHONPATH=$scratch/oldest pytest -k "$1"
}

case "${1:-}:$#" in
    :0) install_tools; lint ;;
    --install:1) install_tools; install_wheel ;;
    --test:*)
        install_tools
        run_tests "redis_py or awaited or without_channels or test_releases" "${@:2}"
        ;;
    --record:2) install_tools; record "$2" ;;
    --full:1) install_tools; FULL=1 run_tests test_ ;;
    *)
        echo "usage: scripts/python.sh [--test [OPTION...] | --full | --install | ...]" >&2
        exit 2
        ;;
esac
