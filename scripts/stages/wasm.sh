#!/usr/bin/env bash
# Builds the WebAssembly module of rooms into crates/warlock-web/dist/room/room.wasm.
#
#   scripts/stages/wasm.sh            builds it
#   scripts/stages/wasm.sh --clippy   lints its crate, which needs no WebAssembly target
#
# If the compiler lacks the target, rustup adds it. If that fails, micromamba installs a second
# compiler in target/wasm-toolchain. That one is older, so the crates of the module must compile
# with Rust 1.96.
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

readonly TARGET=wasm32-unknown-unknown VERSION=1.96.0 PACKAGE=crates/warlock-web
built=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
options=(--quiet --locked --manifest-path "$PACKAGE/wasm/Cargo.toml" --target-dir "$built/wasm")

if [[ $* == --clippy ]]; then
    rustfmt --check --edition 2024 $PACKAGE/wasm/src/lib.rs
    exec cargo clippy "${options[@]}" -- --deny warnings
elif (($# > 0)); then
    echo "usage: scripts/stages/wasm.sh [--clippy]" >&2
    exit 2
fi

has_target() {
    compgen -G "$("${RUSTC:-rustc}" --print target-libdir --target $TARGET)/libstd-*" >/dev/null
}

second=$built/wasm-toolchain
if ! has_target && [[ ! -x $second/bin/rustc ]]; then
    echo "wasm.sh: installing the target $TARGET" >&2
    if ! timeout 120 rustup target add $TARGET 2>/dev/null && command -v micromamba >/dev/null; then
        host=$(rustc --version --verbose | sed --quiet 's/^host: //p')
        micromamba create --yes --quiet --prefix "$second" --override-channels \
            --channel conda-forge --no-deps {rust,rust-std-$TARGET,"rust-std-$host"}=$VERSION
    fi
fi
if ! has_target && [[ -x $second/bin/rustc ]]; then
    export RUSTC=$second/bin/rustc
    options+=(--ignore-rust-version)
    # That compiler would look for the C compiler of conda.
    host=$("$RUSTC" --version --verbose | sed --quiet 's/^host: //p' | tr a-z- A-Z_)
    export "CARGO_TARGET_${host}_LINKER=cc"
fi
if ! has_target; then
    echo "wasm.sh: run 'rustup target add $TARGET', or install micromamba" >&2
    exit 1
fi

# The messages of assertions would have the paths of this machine. The rest makes it smaller.
flags=(--remap-path-prefix={"$PWD","${CARGO_HOME:-$HOME/.cargo}"}'=')
flags+=(--codegen=link-arg=--compress-relocations --codegen=link-arg=--strip-debug)
RUSTFLAGS=${flags[*]} cargo build "${options[@]}" --release --target $TARGET
install -D --compare --mode=644 "$built/wasm/$TARGET/release/warlock_room_wasm.wasm" \
    $PACKAGE/dist/room/room.wasm
