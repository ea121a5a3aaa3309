#!/usr/bin/env bash
# Moves data, Patroni and Kubernetes from a real etcd to Warlock. Needs root. It installs what it
# needs below target/, with micromamba and pip.
#
#   scripts/stages/etcd.sh [OPTION...]  runs tests/etcd with options of pytest, such as -k import
#   scripts/stages/etcd.sh --patroni    only Patroni, for which Kubernetes is not installed
#
# WARLOCKD names the program to test, with warlock-admin beside it; the default is a debug build.
# ETCD_SERVER names another etcd. KUBERNETES_BIN, POSTGRES_BIN and PATRONI_BIN name directories
# with other copies of those programs.
set -o errexit -o nounset -o pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=scripts/lib/stages.bash
source scripts/lib/stages.bash
# shellcheck source=scripts/lib/servers.bash
source scripts/lib/servers.bash
# shellcheck source=scripts/lib/npm.bash
source scripts/lib/npm.bash

need() { # variable, program, package
    local prefix=$servers/$2
    if [[ -n ${!1:-} ]]; then return; fi
    export "$1=$prefix/bin"
    [[ -x $prefix/bin/$2 ]] ||
        micromamba create --yes --quiet --prefix "$prefix" --override-channels \
            --channel conda-forge "$3" ||
        { echo "etcd.sh: cannot install $3: set $1, or install micromamba" >&2 && exit 1; }
}

require_root etcd.sh
etcd_server
use_newer_servers
if [[ $* == --patroni ]]; then
    set -- -k patroni
else
    need KUBERNETES_BIN kube-apiserver kubernetes-server=1.34
fi
need POSTGRES_BIN postgres postgresql

tools=$target/tools/etcd
packages=(pytest==9.2.0)
if [[ -z ${PATRONI_BIN:-} ]]; then
    export PATRONI_BIN=$tools/bin
    packages+=('patroni[etcd3]==4.1.6' psycopg2-binary==2.9.13)
fi
[[ -x $tools/bin/python ]] || python3 -m venv "$tools"
"$tools/bin/python" -m pip --quiet --disable-pip-version-check install "${packages[@]}"
build_warlockd deep --workspace --bins --profile deep

# In these namespaces all ports are free, and no process outlives the tests.
unshare --net --pid --fork --kill-child --mount-proc sh -ec 'ip link set lo up; "$@"; exit' sh \
    timeout --foreground 1800 "$tools/bin/pytest" -p no:cacheprovider --verbose tests/etcd "$@"
