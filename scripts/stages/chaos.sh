#!/usr/bin/env bash
# Lets chaos happen to a cluster of real processes and checks everything that clients were told.
#
#   scripts/stages/chaos.sh [--minutes M | --each-kind] [--seed S] [--nodes 3|5|7] [--clients N]
#                           [--rate OPS] [--only KIND,...] [--set KEY=VALUE]... [--folder DIR]
#                           [--old-programs DIR] [--local-reads]
#
# Needs root, for networks, disks and clocks of the nodes' own. Exit codes: 0 nothing found,
# 1 something found (a folder with histories, logs and data directories is kept, and its
# README.txt says how to look at it), 2 usage, 3 could not run. Ctrl-C cleans up.
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=scripts/lib/build.bash
source scripts/lib/build.bash

target="${CARGO_TARGET_DIR:-target}"
# The daemon as it ships. The runner must unwind to clean up, which release builds do not.
build() {
    scripts/dist &&
        optimised_cargo build --quiet --locked --workspace --bin warlock-chaos
}
if ! build; then
    echo "chaos: cannot be built" >&2
    exit 3
fi
exec "$OPTIMISED_PROGRAMS/warlock-chaos" --programs "$target/dist" "$@"
