#!/usr/bin/env bash
# Moves data, Patroni and Kubernetes from a real etcd to Warlock. Needs root. It installs what it
# needs below target/, with micromamba and pip.
#
#   scripts/stages/etcd.sh [OPTION...]  runs tests/etcd with options of pytest, such as -k import
#   scripts/stages/etcd.sh --patroni    only Patroni, for which Kubernetes is not installed
#   scripts/stages/etcd.sh --install    installs what --patroni needs, which then uses no network
#
# WARLOCKD names the program to test, with warlock-admin beside it; the default is a debug build.
# ETCD_SERVER names another etcd. KUBERNETES_BIN, POSTGRES_BIN and PATRONI_BIN name directories
# with other copies of those programs.
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=scripts/lib/stages.bash
source scripts/lib/stages.bash
# shellcheck source=scripts/lib/servers.bash
source scripts/lib/servers.bash
# shellcheck source=scripts/lib/etcd-clients.bash
source scripts/lib/etcd-clients.bash
# shellcheck source=scripts/lib/npm.bash
source scripts/lib/npm.bash

require_root etcd.sh
etcd_server
use_newer_servers
install_patroni
case $* in
    --install) exit ;;
    --patroni) set -- -k patroni ;;
    *) install_kubernetes ;;
esac
build_warlockd

# In these namespaces all ports are free, and no process outlives the tests.
unshare --net --pid --fork --kill-child --mount-proc sh -ec 'ip link set lo up; "$@"; exit' sh \
    timeout --foreground 1800 "$etcd_tools/bin/pytest" \
    -p no:cacheprovider --verbose tests/etcd "$@"
