# shellcheck shell=bash
# The part of scripts/setup that installs from PyPI and npm.

# Foreign clients: the newest of the last two majors that this Node can run.
clients="${CARGO_TARGET_DIR:-target}/clients"
mkdir --parents "$clients"
if [[ ! -x $clients/python/bin/python ]]; then
    python3 -m venv "$clients/python"
fi
"$clients/python/bin/python" -m pip install --quiet --disable-pip-version-check redis==8.1.0
# Apart from them, because they bring many libraries.
for tool in schemathesis generator; do
    if cmp --silent "tests/clients/$tool.pins" "$clients/$tool/pins"; then continue; fi
    python3 -m venv --clear "$clients/$tool"
    "$clients/$tool/bin/python" -m pip install --quiet --disable-pip-version-check \
        --no-deps --requirement "tests/clients/$tool.pins"
    cp "tests/clients/$tool.pins" "$clients/$tool/pins"
done
if [[ ! -d $clients/node_modules/redis || ! -d $clients/node_modules/ioredis ]]; then
    node_clients=(ioredis@6.0.0 redis@6.3.1)
    if (($(node --print 'parseInt(process.versions.node)') < 20)); then
        node_clients=(ioredis@5.8.2 redis@5.10.0)
    fi
    npm install --silent --no-audit --no-fund --prefix "$clients" "${node_clients[@]}"
fi
