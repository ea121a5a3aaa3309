# shellcheck shell=bash
# The part of scripts/setup that installs servers which are newer than the system's. Without one,
# its tests are skipped.

servers=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}/servers")

server() { # variable that names one already, directory, package, version, optionally its program
    if [[ -n ${!1:-} || -x $servers/$2/bin/${5:-$3} ]]; then return; fi
    if ! command -v micromamba >/dev/null; then
        echo "setup: there is no micromamba to install $3 $4: set $1, or its tests are skipped"
    elif ! micromamba create --yes --quiet --prefix "$servers/$2" --override-channels \
        --channel conda-forge "$3=$4"; then
        echo "setup: cannot install $3 $4: set $1, or its tests are skipped" >&2
    fi
}

# conda-forge and Debian 12 end at etcd 3.4. This unpacks the programs of Debian 13, with package
# lists of its own, so it needs no root and leaves the system as it is.
unpack_etcd() (
    place=$(mktemp --directory) && cd "$place" || exit
    trap 'rm --recursive --force "$place"' EXIT
    # shellcheck disable=SC2016 # apt expands it
    read -r mirror < <(apt-get indextargets --no-release-info --format '$(REPO_URI)' |
        grep '/debian/\?$')
    keyring=/usr/share/keyrings/debian-archive-keyring.gpg
    echo "deb [signed-by=$keyring] ${mirror:-http://deb.debian.org/debian} trixie main" >trixie.list
    apt=(apt-get --quiet=2 -o "Dir::Etc::SourceParts=$place" -o Dir::Etc::SourceList=/dev/null
        -o "Dir::State::Lists=$place/lists" -o "Dir::Cache=$place")
    if ((EUID == 0)); then chown _apt .; fi
    mkdir --parents lists/partial && "${apt[@]}" update &&
        "${apt[@]}" download etcd-server etcd-client &&
        dpkg-deb --extract etcd-server_*.deb . && dpkg-deb --extract etcd-client_*.deb . &&
        [[ $(usr/bin/etcd --version) == "etcd Version: 3.5."* ]] &&
        install -D --target-directory="$servers/etcd/bin" usr/bin/{etcdctl,etcd}
)

etcd_server() {
    if [[ -n ${ETCD_SERVER:-} || -x $servers/etcd/bin/etcd ]] || unpack_etcd; then return; fi
    echo "setup: cannot install etcd 3.5: set ETCD_SERVER, or its tests are skipped" >&2
    [[ -z ${WARLOCK_TEST_STRICT:-} ]]
}
