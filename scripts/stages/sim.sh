#!/usr/bin/env bash
# Runs seeds of the simulator on all cores, optimised and with every assertion on.
#   scripts/stages/sim.sh [--seeds N] [--from S] [--minutes M] [--nodes N] [--backends] [--twice]
#                         [--json] [--read-leases] [--etcd] [--stopped-clocks]
#   scripts/stages/sim.sh replay SEED [--lines K] [--nodes N]
#   scripts/stages/sim.sh rooms [--seeds N] [--from S] [--replay SEED]
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

cargo build --quiet --profile sim --package warlock-sim
program="${CARGO_TARGET_DIR:-target}/sim/warlock-sim"
if [[ "${1:-}" == replay || "${1:-}" == rooms ]]; then
    exec "$program" "$@"
fi
exec "$program" run --threads "$(nproc)" "$@"
