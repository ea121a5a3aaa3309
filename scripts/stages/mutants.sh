#!/usr/bin/env bash
# Builds deliberate mistakes into the code, one at a time, and requires that each is found.
#
#   scripts/stages/mutants.sh                       all of them
#   scripts/stages/mutants.sh --random K [--draw N] K of them by chance, or by seed N
#   scripts/stages/mutants.sh [--seeds N] NAME...   these
#
# Exit code 1: one of them survived, by default 10,000 seeds.
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# Mistakes change what every crate is compiled to, so they get a directory of their own.
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-target}/mutants"
export RUSTFLAGS="${RUSTFLAGS:-} --cfg warlock_mutants"
export CARGO_TERM_PROGRESS_WHEN=never

# What ships must not even compile with them.
if refusal=$(cargo check --quiet --release --package warlock-resp 2>&1) ||
    [[ $refusal != *"warlock_mutants: a build without debug assertions"* ]]; then
    printf '%s\n' "$refusal" "mutants.sh: a release build would take mutants" >&2
    exit 1
fi

# Through cargo, so that the tests that it builds use this toolchain and not a dependency's.
exec cargo run --quiet --profile sim --package warlock-sim --bin warlock-mutants -- "$@"
