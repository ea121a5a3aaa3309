# shellcheck shell=bash
# What the builds of scripts/dev and the test scripts share.

# Runs cargo for a build that does not ship. The makefile of jemalloc compiles every source three
# times: for the library that we link, for one that we do not, and to learn which symbols to hide
# from a second jemalloc. This leaves the first.
test_cargo() { MAKEFLAGS="${MAKEFLAGS:-} C_OBJS= C_SYM_OBJS= C_SYMS= CC_MM=" cargo "$@"; }

# Options of `cargo build` for warlockd and warlock-admin. There are no examples, but asking for
# them gives each library the features that the tests use, so the tests compile none again.
# shellcheck disable=SC2034 # the scripts use it
readonly PROGRAMS=(--package=warlock-{server,admin} --bins --examples)

readonly TARGET=${CARGO_TARGET_DIR:-$PWD/target}
# Where `optimised_cargo` puts its programs.
readonly OPTIMISED_PROGRAMS=$TARGET/deep/debug

# Runs cargo with tests/optimised.toml. The first run copies the libraries of the unoptimised build,
# and cargo finds all macros, jemalloc and most others fresh.
optimised_cargo() { # a command of cargo with its options...
    if [[ ! -d $OPTIMISED_PROGRAMS && -d $TARGET/debug/build ]]; then
        mkdir --parents "$OPTIMISED_PROGRAMS"
        flock "$TARGET/debug/.cargo-lock" tar --create --format=posix --directory="$TARGET/debug" \
            --exclude='warlock*' build |
            tar --extract --directory="$OPTIMISED_PROGRAMS"
    fi
    test_cargo "$@" --config=tests/optimised.toml --target-dir="$TARGET/deep"
}
