#!/usr/bin/env bash
# Libraries that were written for Redis do their jobs on a cluster of real processes. Installs
# them below target/clients, and Debian packages if they are missing. The lock tests need root.
#
#   scripts/libraries.sh                   all of them
#   scripts/libraries.sh --half            a representative half
#   scripts/libraries.sh celery lock-test  these; --list shows the names
#   scripts/libraries.sh --install         only installs those for Python and Node
#   scripts/libraries.sh --programs DIR    warlockd and warlock-admin are there, not in target/debug
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
cd "$(dirname "${BASH_SOURCE[0]}")/.."

target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
place=$target/clients/libraries
export PYTHONPATH=$PWD/tests:$PWD/crates/warlock-python/src PYTHONDONTWRITEBYTECODE=1
run=(tests/libraries/run.py --programs "$target/debug" --installed "$place" "$@")
case " $* " in *" --list "*) exec python3 "${run[@]}" ;; esac
needs=node
if [[ $* != --install ]]; then needs=$(python3 "${run[@]}" --needs); fi
needed() { [[ " $needs " == *" $1 "* ]]; }

packages=(python3-venv)
if python3 -c 'import ensurepip, venv' 2>/dev/null; then packages=(); fi
if needed node && ! command -v npm >/dev/null; then packages+=(nodejs npm); fi
if needed namespaces; then packages+=(iproute2 util-linux); fi
if needed redis && ! command -v redis-server >/dev/null; then packages+=(redis-server); fi
if needed ruby; then packages+=(ruby-sidekiq); fi
if needed php; then
    packages+=(php-cli php-predis php-redis php-illuminate-{bus,cache,events,queue,redis})
fi
missing=()
for package in "${packages[@]}"; do
    status=$(dpkg-query --show --showformat='${db:Status-Status}' "$package" 2>/dev/null || true)
    if [[ $status != installed ]]; then missing+=("$package"); fi
done
if ((${#missing[@]} > 0)); then
    echo "libraries: installing ${missing[*]}"
    as_root=()
    if ((EUID != 0)); then as_root=(sudo); fi
    # Run level 1 keeps the packaged redis-server from being started as a service.
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get update --quiet=2
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 \
        apt-get install --yes --quiet=2 --no-install-recommends "${missing[@]}"
fi

install_python() {
    local pins=tests/libraries/python.pins
    if cmp --silent "$pins" "$place/python/pins"; then return; fi
    echo "libraries: installing those for Python"
    python3 -m venv --clear "$place/python"
    "$place/python/bin/python" -m pip install --quiet --disable-pip-version-check --no-compile \
        --no-deps --requirement "$pins"
    cp "$pins" "$place/python/pins"
}

install_node() {
    local pins=(ioredis@6.2.0 redis-parser@3.0.0 redis@6.4.0 bullmq@6.9.14 connect-redis@11.0.0)
    pins+=(express-session@1.19.0 rate-limiter-flexible@11.10.0 redlock@4.2.0)
    if cmp --silent <(echo "${pins[*]}") "$place/node_modules/pins"; then return; fi
    echo "libraries: installing those for Node"
    npm install --silent --no-audit --no-fund --ignore-scripts --omit=optional --save-exact \
        --prefix "$place" "${pins[@]}"
    echo "${pins[*]}" >"$place/node_modules/pins"
}

mkdir --parents "$place"
install_python &
installing=$!
if needed node; then install_node; fi
wait "$installing"
if [[ $* == --install ]]; then exit; fi
for driver in rslock rust-clients; do
    if ! needed $driver; then continue; fi
    cargo build --locked --manifest-path tests/libraries/$driver/Cargo.toml \
        --target-dir "$place/rust"
done

exec "$place/python/bin/python" "${run[@]}"
