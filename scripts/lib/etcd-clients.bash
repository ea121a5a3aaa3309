# shellcheck shell=bash
# Installs programs that use the etcd API below target/. KUBERNETES_BIN, POSTGRES_BIN and
# PATRONI_BIN name directories with other copies, and are exported.

etcd_tools=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}/tools/etcd")

conda_program() { # variable, program, package
    local prefix=${etcd_tools%/tools/*}/servers/$2
    if [[ -n ${!1:-} ]]; then return; fi
    export "$1=$prefix/bin"
    [[ -x $prefix/bin/$2 ]] ||
        micromamba create --yes --quiet --prefix "$prefix" --override-channels \
            --channel conda-forge "$3" ||
        { echo "cannot install $3: set $1, or install micromamba" >&2 && exit 1; }
}

install_kubernetes() { conda_program KUBERNETES_BIN kube-apiserver kubernetes-server=1.34; }

# Also installs pytest.
install_patroni() {
    local packages=(pytest==9.2.0)
    conda_program POSTGRES_BIN postgres postgresql
    if [[ -z ${PATRONI_BIN:-} ]]; then
        export PATRONI_BIN=$etcd_tools/bin
        packages+=('patroni[etcd3]==4.1.6' psycopg2-binary==2.9.13)
    fi
    if cmp --silent <(echo "${packages[*]}") "$etcd_tools/pins"; then return; fi
    [[ -x $etcd_tools/bin/python ]] || python3 -m venv "$etcd_tools"
    "$etcd_tools/bin/python" -m pip --quiet --disable-pip-version-check install "${packages[@]}"
    echo "${packages[*]}" >"$etcd_tools/pins"
}
