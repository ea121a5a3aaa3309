#!/usr/bin/env bash
# Checks Python sources with ruff and mypy, which it installs in target/tools.
set -o errexit -o nounset -o pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Drivers of foreign libraries and of ptrace. They have no type hints.
readonly UNTYPED=(':!tests/clients' ':!tests/libraries' ':!tests/src/machine/hold_thread.py')
mapfile -t sources < <(git ls-files --cached --others --exclude-standard '*.py' "${UNTYPED[@]}")
((${#sources[@]} > 0)) || exit 0

tools=${CARGO_TARGET_DIR:-target}/tools/python
[[ -x $tools/bin/python ]] || python3 -m venv "$tools"
"$tools/bin/python" -m pip install --quiet --disable-pip-version-check mypy==2.5.0 ruff==0.17.8

"$tools/bin/ruff" check --no-cache --line-length 100 "${sources[@]}"
"$tools/bin/ruff" format --check --no-cache --line-length 100 "${sources[@]}"
"$tools/bin/mypy" --strict --cache-dir "$tools/cache" "${sources[@]}"
