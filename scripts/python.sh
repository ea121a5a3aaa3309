#!/usr/bin/env bash
# Checks the Python sources, and tests the package in crates/warlock-python against real nodes. It
# installs its tools in target/tools.
#
#   scripts/python.sh                     ruff and mypy
#   scripts/python.sh --test [OPTION...]  the tests of the installed wheel, with options of pytest
#   scripts/python.sh --full              their long forms, also with the oldest redis-py
#   scripts/python.sh --last-release      the libraries of the last release against current nodes
#   scripts/python.sh --install           installs all that the other forms need from the network
#   scripts/python.sh --record COMMIT     records a release: see docs/internals/releases.md
#
# WARLOCKD names the program to test; the default is a debug build. The tests need Node 26, Go and
# a JDK, because they run the fault scenarios against the clients in those languages too.
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib/npm.bash
source scripts/lib/npm.bash

readonly PACKAGE=crates/warlock-python OLDEST_REDIS=5.0.0
# Drivers of foreign libraries and of ptrace. They have no type hints.
readonly UNTYPED=(':!tests/clients' ':!tests/libraries' ':!tests/src/machine/hold_thread.py')

tools=${CARGO_TARGET_DIR:-target}/tools/python
readonly OFFLINE=(--no-index --find-links "$tools/wheels")
scratch=$(mktemp --directory)
trap 'rm --recursive --force "$scratch"' EXIT

pip() { "$tools/bin/python" -m pip --quiet --disable-pip-version-check "$@"; }

install_tools() {
    [[ -x $tools/bin/python ]] || python3 -m venv "$tools"
    pip install mypy==2.5.0 ruff==0.17.9 pytest==9.2.0 redis==8.2.1 hiredis==3.5.0 \
        gevent==26.9.0 eventlet==0.41.4
    # What the builds and tests of the package install later, without a network.
    pip download --dest "$tools/wheels" 'flit_core>=3.11,<5' redis==$OLDEST_REDIS
}

tools() { refresh python-tools "scripts/python.sh $tools/pyvenv.cfg" install_tools; }

lint() {
    local sources
    mapfile -t sources < <(git ls-files --cached --others --exclude-standard '*.py' "${UNTYPED[@]}")
    "$tools/bin/ruff" check --no-cache --line-length 100 "${sources[@]}"
    "$tools/bin/ruff" format --check --no-cache --line-length 100 "${sources[@]}"
    "$tools/bin/mypy" --strict --cache-dir "$tools/cache" "${sources[@]}"
}

install_wheel() {
    pip wheel "${OFFLINE[@]}" --no-deps --wheel-dir "$scratch" ./$PACKAGE
    pip install --no-index --no-deps --force-reinstall "$scratch"/*.whl
}

wheel() {
    local installed="$tools/lib/*/site-packages/warlock_client-*/METADATA"
    refresh python-wheel "$PACKAGE/pyproject.toml $PACKAGE/src $installed" install_wheel
}

# The repository is a new one, so that it has the changes that are not committed.
install_from_git() { # directory, other requirements...
    git init --quiet "$scratch/repository"
    local git=(git --git-dir="$scratch/repository/.git" -c user.name=test -c user.email=test@test)
    "${git[@]}" --work-tree=. add $PACKAGE
    "${git[@]}" commit --quiet --no-gpg-sign --message=test
    pip install "${OFFLINE[@]}" --target "$@" "git+file://$scratch/repository#subdirectory=$PACKAGE"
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

pytest() {
    timeout --foreground 1800 "$tools/bin/pytest" --quiet --basetemp="$scratch/tests" \
        $PACKAGE/tests "$@"
}

run_tests() { # the tests to repeat with the oldest redis-py, options of pytest...
    if [[ -z ${WARLOCKD:-} ]]; then
        cargo build --locked --package warlock-server --package warlock-tests --bin warlock-actor
    fi
    build_warlockd
    build_web_package
    scripts/go-java.sh --build
    wheel
    pytest "${@:2}"
    if (($# > 1)); then return; fi
    "$tools/bin/pytest" --quiet -p no:cacheprovider tests/soak
    install_from_git "$scratch/oldest" redis==$OLDEST_REDIS
    PYTHONPATH=$scratch/oldest pytest -k "$1"
}

case "${1:-}:$#" in
    :0) tools; lint ;;
    --install:1) tools; wheel ;;
    --test:*)
        tools
        run_tests "redis_py or awaited or without_channels or test_releases" "${@:2}"
        ;;
    --last-release:1) tools; scripts/stages/old-libraries "$tools/bin/pytest" ;;
    --record:2) tools; record "$2" ;;
    --full:1) tools; FULL=1 run_tests test_ ;;
    *)
        echo "usage: scripts/python.sh [--test [OPTION...] | --full | --install | ...]" >&2
        exit 2
        ;;
esac
