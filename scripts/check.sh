#!/usr/bin/env bash
# The checks to run before each commit. None of them starts a node.
#
#   scripts/check.sh          rustfmt, shellcheck, clippy and the tidy tests
#   scripts/check.sh --fix    let rustfmt rewrite the sources first
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
cd "$(dirname "${BASH_SOURCE[0]}")/.."

case "${1:-}" in
    "") ;;
    --fix) cargo fmt --all ;;
    *)
        echo "usage: scripts/check.sh [--fix]" >&2
        exit 2
        ;;
esac

step() {
    printf '\n== %s\n' "$*"
    "$@"
}

step cargo fmt --all --check
if command -v shellcheck >/dev/null; then
    mapfile -t shell < <(grep --files-with-matches --recursive --extended-regexp \
        '^(#!.*sh$|# shellcheck shell=bash)' scripts .ci config/debian)
    step shellcheck "${shell[@]}"
else
    echo "SKIPPED shellcheck: it is not installed"
fi
# The fuzz targets are a workspace of their own, which CI does not build.
step cargo update --workspace --locked --quiet --manifest-path tests/fuzz/Cargo.toml
step cargo clippy --workspace --all-targets --locked -- --deny warnings
step cargo test --workspace --test tidy --locked --quiet
printf '\ncheck: all good\n'
