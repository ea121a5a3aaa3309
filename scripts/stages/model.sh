#!/usr/bin/env bash
# Visits every state of small worlds; with --states N also N states of one with everything in it.
#   scripts/stages/model.sh [--states N] [--limit N] [--world NAME]
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

cargo build --quiet --profile sim --package warlock-sim
exec "${CARGO_TARGET_DIR:-target}/sim/warlock-sim" model "$@"
