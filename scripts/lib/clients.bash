# shellcheck shell=bash
# The part of scripts/setup that installs from PyPI and npm.

# shellcheck source=scripts/lib/npm.bash
source scripts/lib/npm.bash
require_node

clients="${CARGO_TARGET_DIR:-target}/clients"
mkdir --parents "$clients"
if [[ ! -x $clients/python/bin/python ]]; then
    python3 -m venv "$clients/python"
fi
"$clients/python/bin/python" -m pip install --quiet --disable-pip-version-check redis==8.2.1
# Apart from them, because they bring many libraries.
for tool in schemathesis generator; do
    if cmp --silent "tests/clients/$tool.pins" "$clients/$tool/pins"; then continue; fi
    python3 -m venv --clear "$clients/$tool"
    "$clients/$tool/bin/python" -m pip install --quiet --disable-pip-version-check \
        --no-deps --requirement "tests/clients/$tool.pins"
    cp "tests/clients/$tool.pins" "$clients/$tool/pins"
done
if [[ ! -d $clients/node_modules/redis || ! -d $clients/node_modules/ioredis ]]; then
    npm install --silent --no-audit --no-fund --prefix "$clients" ioredis@6.2.0 redis@6.4.0
fi
