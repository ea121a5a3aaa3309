#!/usr/bin/env bash
# Checks the dependencies against deny.toml: bans, licences, sources and advisories.
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

readonly VERSION=0.19.0 DATABASE=https://github.com/RustSec/advisory-db
tools=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")/tools/cargo-deny
PATH=$PATH:$tools/bin

# A prebuilt program saves minutes. Otherwise a debug build does: it runs only once.
if ! command -v cargo-deny >/dev/null; then
    { command -v micromamba >/dev/null &&
        micromamba create --yes --quiet --prefix "$tools" -c conda-forge "cargo-deny=$VERSION"; } ||
        CARGO_PROFILE_DEV_DEBUG=0 \
            cargo install --locked --debug --root "$tools" --version "$VERSION" cargo-deny
fi

cargo deny --locked check bans licenses sources
if timeout 20 git ls-remote --quiet --exit-code "$DATABASE" HEAD >/dev/null 2>&1; then
    cargo deny check advisories
else
    echo "SKIPPED advisories: $DATABASE cannot be reached"
fi
