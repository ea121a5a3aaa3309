# shellcheck shell=bash disable=SC2154,SC2034 # it shares variables with the scripts
# Builds the Rust tests, and adds them to the queue.

# shellcheck source=scripts/lib/build.bash
source scripts/lib/build.bash
# shellcheck source=scripts/lib/queue.bash
source scripts/lib/queue.bash

# scripts/test runs the integration tests whose names start with one of these.
readonly QUICK=(
    manual::sessions::
    releases::{data::a_released_directory_opens_on_its,interfaces::every_released_reply,layout::}
    clients::{any_node,conversations,discovery,protocol}::
    clients::blocking::the_clients_of_a_dead_master
    clients::expiry::a_key_expires_on_every_node
    clients::libraries::redis_cli_
    clients::locking::{a_waiting_program,waiter_is_granted}
    clients::slow_readers::every_command_has
    faults::{crash::,catch_up::snapshots_keep_the_log_small,partition::a_master_cut_off}
    gateway::server::foreign_pages
    operations::{admin::status,dev::,http::,settings::,stop::,upgrade::}
    operations::membership::{a_master_that_leaves,a_node_that_is_reset}
    operations::migrate::{a_cluster_is_migrated,every_subcommand,the_shipped_settings}
    operations::service::{a_reset,status_follows,stopping_is_told}
)
QUICK_PATTERN="^($(IFS='|' && echo "${QUICK[*]}"))"
# Test programs are named PACKAGE/TARGET.
readonly QUICK_PATTERN INTEGRATION=warlock-tests/it
# These mostly compute. scripts/test runs few of their cases, and scripts/test-deep all, optimised.
readonly OPTIMISED=(warlock-{store/{store,memory},wal/durability,paxos/it,node/it,runtime/backends})
# scripts/test leaves the tests of these packages out, apart from QUICK.
readonly UNSHIPPED=(warlock-{sim,benches,checkers,support,tests})
mapfile -t SKIP_SLOW < <(sed --quiet 's/^[a-z]/--skip=&/p' tests/slow.list)

export WARLOCK_TEST_BUILD=$notes/build.json PROPTEST_RNG_SEED=${WARLOCK_SEED:-1}

# Builds, and lists the test programs in $notes/$1 with their package's folder and their path.
# Tests may have no network, and some ask cargo about packages that this build leaves out, so it
# first downloads the crates of the whole workspace.
build() { # debug or deep, a command of cargo with its options...
    local report=$notes/report cargo=test_cargo
    if [[ $1 == deep ]]; then cargo=optimised_cargo; fi
    cargo fetch --locked --target="$(rustc --print host-tuple)" </dev/null || return
    $cargo "${@:2}" --locked --message-format=json-render-diagnostics >"$report" </dev/null ||
        return
    awk -F '"' '/"profile":\{[^}]*"test":true.*"executable":"/ {
        for (i = 1; i < NF; i++) if ($(i + 1) == ":") field[$i] = $(i + 2)
        package = field["package_id"]
        sub(/[#@][0-9][^#@]*$/, "", package)
        sub(/.*[\/#]/, "", package)
        sub(/\/Cargo.toml$/, "", field["manifest_path"])
        part = /"kind":\["lib"\]/ ? "lib" : field["name"]
        print package "/" part "\t" field["manifest_path"] "\t" field["executable"]
    }' "$report" >>"$notes/$1"
    if grep --quiet '#warlock-tests@' "$report"; then mv "$report" "$WARLOCK_TEST_BUILD"; fi
}

build_integration() {
    build debug build --package=warlock-{server,admin,archive,tests} \
        --bin=warlock{d,-admin,-archive} --test=it
}

# Builds the programs of the last release. The tests that run them may have no network.
build_last_release() { "$target/debug/warlock-releases" build ac8e5d62; }

# Prints the names of the test programs that are built, without these.
programs() { # debug or deep, programs...
    cut --fields=1 "$notes/$1" | sort --unique |
        { grep --invert-match --line-regexp --file=<(printf '%s\n' "${@:2}") || true; }
}

# Sets `program` to the command that runs a test program in the folder of its package, with the
# array `variables` in its environment.
find_program() { # debug or deep, program
    local name folder path
    while IFS=$'\t' read -r name folder path; do
        if [[ $name == "$2" ]]; then program=(env "--chdir=$folder" "${variables[@]}" "$path"); fi
    done <"$notes/$1"
}

list_tests() { # debug or deep, program, options and pattern of grep...
    find_program "$1" "$2"
    "${program[@]}" --list --format=terse | sed --quiet 's/: test$//p' | { grep "${@:3}" || true; }
}

# Adds a program as one job.
add_program() { # debug or deep, program, its arguments...
    find_program "$1" "$2"
    add test "$2" "${program[@]}" "${@:3}"
}

# Adds a job for each test that matches.
add_each() { # debug or deep, program, options and pattern of grep...
    local name names
    find_program "$1" "$2"
    names=$(list_tests "$@") || return
    for name in $names; do add test "$2 $name" "${program[@]}" --exact "$name"; done
}
