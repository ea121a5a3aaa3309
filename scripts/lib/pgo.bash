# shellcheck shell=bash
# The steps of scripts/dist, which sets `target` and `host`.
# shellcheck disable=SC2034,SC2154

built=$target/$host/dist
profile=$target/pgo/warlockd.profdata

say() { echo "dist: $*" >&2; }

# A profile knows functions by their symbols, and these depend on the packages, features, target and
# cargo profile of a build, but not on its flags. So the builds differ only in flags. The target is
# named so that build scripts and procedural macros do without them.
build() { # flags of rustc...
    local flags bins=(--bin warlockd --bin warlock-admin)
    read -r -a flags <<<"${RUSTFLAGS:-}"
    flags+=("$@")
    if [[ ${1:-} == -Cprofile-generate* ]]; then bins=(--bin warlockd); fi
    local -x CARGO_ENCODED_RUSTFLAGS
    CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${flags[*]}")
    cargo build --locked --profile dist --target "$host" "${bins[@]}" 9>&-
    if [[ ${1:-} == -Cprofile-generate* ]]; then return; fi
    # A build of its own, so that the features of its libraries stay out of warlockd.
    cargo build --locked --profile dist --target "$host" --package warlock-archive 9>&-
}

# Sets `profdata`, or `missing` to what the machine lacks.
find_tools() {
    local major sysroot installed
    major=$(rustc -vV | sed --quiet 's/^LLVM version: \([0-9]*\).*/\1/p')
    sysroot=$(rustc --print sysroot)/lib/rustlib/$host
    installed=$target/pgo/llvm-$major
    reads_profiles() { [[ $("$1" merge --version 2>/dev/null) == *"LLVM version $major."* ]]; }

    if ! compgen -G "$sysroot/lib/libprofiler_builtins-*" >/dev/null; then
        missing="this Rust toolchain has no profiler runtime: use one from rustup"
        return
    elif ! python3 -c 'import ssl, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; then
        missing="the training needs Python 3.11 or newer: install python3"
        return
    elif [[ -n ${LLVM_PROFDATA:-} ]]; then
        profdata=$LLVM_PROFDATA
        if reads_profiles "$profdata"; then return; fi
        say "LLVM_PROFDATA must name an llvm-profdata of LLVM $major, which rustc uses"
        exit 1
    fi
    for profdata in {"$sysroot/bin/",}llvm-profdata "llvm-profdata-$major" \
        "$installed/bin/llvm-profdata"; do
        if reads_profiles "$profdata"; then return; fi
    done
    if command -v micromamba >/dev/null; then
        say "installing llvm-tools $major"
        if micromamba create --yes --quiet --prefix "$installed" --override-channels \
            --channel conda-forge "llvm-tools=$major" && reads_profiles "$profdata"; then return; fi
    fi
    missing="there is no llvm-profdata of LLVM $major: run \`rustup component add llvm-tools\`"
}

# A digest of what the profile depends on. The commit is not part of it.
inputs() {
    {
        rustc -vV
        env | sed --quiet --regexp-extended '/^(RUSTFLAGS|CARGO_PROFILE_[A-Z_]*)=/p' | LC_ALL=C sort
        {
            find Cargo.{toml,lock} crates/*/Cargo.toml scripts/lib/pgo* scripts/training/*.*
            find crates/*/src -name '*.rs'
        } | LC_ALL=C sort | xargs --delimiter='\n' sha256sum
    } | sha256sum
}

# Cargo compiles every crate again when the profile changes, so a current one is left alone.
update_profile() {
    local digest raw=$target/pgo/raw
    digest=$(inputs)
    if [[ -f $profile && $(cat "$profile.inputs" 2>/dev/null) == "$digest" ]]; then
        say "the profile is up to date"
        return
    fi
    rm --recursive --force "$profile" "$profile.inputs" "$raw" "$target/pgo/cluster"
    say "building an instrumented warlockd"
    RUSTC_WRAPPER=$PWD/scripts/lib/pgo-rustc build "-Cprofile-generate=$raw"
    say "training"
    python3 -B scripts/training/train.py "$built/warlockd" "$target/pgo/cluster" --profiles "$raw" \
        9>&-
    "$profdata" merge --output="$profile" "$raw"/*.profraw
    rm --recursive "$raw"
    echo "$digest" >"$profile.inputs"
}

# LLVM ignores a profile whose symbols are those of another build, and does not warn.
check_profile() {
    local share
    share=$(awk '
        NR == FNR { sub(/:$/, ""); sub(/.*[ ;]/, ""); known[$0]; next }
        $2 ~ /^[tT]$/ && $3 ~ /warlock_/ {
            sub(/(\.(llvm|cold|specialized|[0-9]+))+$/, "", $3); all++; found += $3 in known
        }
        END { print all ? int(100 * found / all) : 0 }
    ' <("$profdata" show --all-functions "$profile") <(nm "$built/warlockd"))
    say "the profile knows $share % of Warlock's functions in warlockd"
    if ((share < 80)); then
        say "the profile is that of another build: remove $target/pgo, and do not strip symbols"
        exit 1
    fi
}
