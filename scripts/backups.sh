#!/usr/bin/env bash
# Backs a cluster of real processes up again and again while clients write, compares each backup
# with the state that a node had at its slot, and begins a new cluster with it.
#
#   scripts/backups.sh [COUNT]      how many to compare (default: 200)
#
# Exit codes: 0 all were right, 101 one was not (the message says which), 2 usage.
set -o errexit -o nounset -o pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

cargo build --quiet --locked --workspace --profile deep --bin warlock-backups
exec "${CARGO_TARGET_DIR:-target}/deep/warlock-backups" "${1:-200}"
