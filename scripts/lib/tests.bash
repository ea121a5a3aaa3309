# shellcheck shell=bash disable=SC2154 # target and notes are set by stages.bash
# Builds the Rust tests, divides them between the suites, and runs them.

# scripts/test runs the integration tests whose names start with one of these.
readonly QUICK=(
    manual::sessions:: tidy::
    releases::{data::a_released_directory_opens_on_its,interfaces::every_released_reply,layout::}
    clients::{any_node,conversations,discovery,moving,protocol}::
    clients::blocking::the_clients_of_a_dead_master
    clients::expiry::a_key_expires_on_every_node
    clients::libraries::redis_cli_
    clients::locking::{a_waiting_program,session_leaves,waiter_is_granted}
    faults::{crash::,catch_up::snapshots_keep_the_log_small,partition::a_master_cut_off}
    gateway::server::foreign_pages
    operations::{admin::status,dev::,http::,settings::,stop::,upgrade::}
    operations::backends::a_cluster_moves_from_one_back_end_to_the_next
    operations::membership::{a_master_that_leaves,a_node_that_is_reset}
    operations::migrate::{a_cluster_is_migrated,every_subcommand,the_shipped_settings}
    operations::service::{a_reset,status_follows,stopping_is_told}
)
# These need the programs of a release. scripts/test-deep runs them, and every test that is left.
readonly ROLLING=rolling::
# These take longest, so they start first.
readonly LONG='^(lifecycle|manual::operating|faults::chaos|clients::largest)::'
# The packages of scripts/test. scripts/dev names the same, so that both share one build.
# shellcheck disable=SC2034 # the scripts use it
readonly QUICK_PACKAGES=(--workspace --exclude=warlock-{sim,benches,checkers,support})

readonly TEST_SECONDS_MAX=600
# A test with a cluster waits for three quarters of its time.
JOBS=${WARLOCK_TEST_JOBS:-$(($(nproc) < 6 ? $(nproc) + 1 : 6))}
export WARLOCK_TEST_BUILD=$notes/build.json

# Builds programs and tests. Nothing after it needs cargo, or waits for its lock.
build() { # profile, the options of cargo that select packages
    cargo build --bins --tests --locked --profile "$@" \
        --message-format=json-render-diagnostics >"$WARLOCK_TEST_BUILD" || return
    # A line for each test program: the directory of its package, and its path.
    sed --quiet --regexp-extended \
        's|.*"manifest_path":"([^"]*)/Cargo.toml".*"executable":"([^"]*/deps/[^"]*)".*|\1\t\2|p' \
        "$WARLOCK_TEST_BUILD" | sort >"$notes/programs"
    ln --symbolic "$(grep --only-matching --perl-regexp '/tests\t\K.*/it-\w+$' "$notes/programs")" \
        "$notes/integration"
}

# Adds a program's tests to the summary. The test harness counts a skipped test as passed, and says
# nothing if the program crashes.
count_tests() { # its output, its exit status
    awk -v "status=$2" '
        /^test result: / { passed += $4; failed += $6 }
        /^SKIPPED / { skipped++ }
        END {
            passed = passed > skipped ? passed - skipped : 0
            print passed, (status && !failed ? 1 : failed + 0), skipped + 0
        }' "$1" >>"$notes/counts"
}

# Runs a test program in the directory of its package, and prints one line unless it fails.
run_program() { # label, directory, command...
    local began=$SECONDS log=$notes/test-$BASHPID passed verdict=0
    if timeout --foreground "$TEST_SECONDS_MAX" env --chdir="$2" "${@:3}" &>"$log" </dev/null; then
        grep '^SKIPPED ' "$log" | tee --append "$notes/output" || true
        passed=$(sed --quiet 's/^test result: ok\. \([0-9]*\) passed.*/\1/p' "$log" |
            awk '{ sum += $1 } END { print sum }')
        printf 'ok %4d s  %s\n' $((SECONDS - began)) "${1/COUNT/$passed}"
    else
        cat "$log"
        echo "FAILED ${1/COUNT/its} after $((SECONDS - began)) s" | tee --append "$notes/output"
        grep --max-count=2 --after-context=2 ' panicked at ' "$log" >>"$notes/output" || true
        verdict=1
    fi
    count_tests "$log" "$verdict"
    return "$verdict"
}

# Runs the tests of the packages that grep selects, except for the integration tests.
unit() { # options and pattern of grep, then "--" and arguments of the test programs
    local selection=() directory program name status=0 here
    while (($# > 0)) && [[ $1 != -- ]]; do selection+=("$1") && shift; done
    here=$(pwd -P)
    while IFS=$'\t' read -r directory program; do
        name=${directory#"$here/"}
        if [[ $program -ef $notes/integration ]]; then continue; fi
        grep --quiet --extended-regexp "${selection[@]}" <<<"$name" || continue
        name+=" $(basename "${program%-*}")"
        run_program "$name: COUNT tests" "$directory" "$program" "${@:2}" || status=1
    done <"$notes/programs"
    return "$status"
}

list_tests() { # all, quick, deep or rolling
    local quick all
    quick=$(IFS='|' && echo "${QUICK[*]}")
    all=$("$notes/integration" --list --format=terse | sed --quiet 's/: test$//p') || return
    case $1 in
        all) echo "$all" ;;
        quick) grep --extended-regexp "^($quick)" <<<"$all" ;;
        rolling) grep "^$ROLLING" <<<"$all" ;;
        deep)
            grep --extended-regexp "$LONG" <<<"$all"
            grep --extended-regexp --invert-match "^($quick|$ROLLING)|$LONG" <<<"$all"
            ;;
    esac
}

# Runs integration tests, several at a time, each in a process and if possible a network of its own.
integration() { # all, quick, deep or rolling; optionally a pattern that selects some
    local names name number=0 running=0 failed=$notes/failed-$BASHPID isolate=()
    mapfile -t names < <(list_tests "$1" | grep --extended-regexp "${2:-.}")
    if ((EUID == 0)) && unshare --net ip link set lo up 2>/dev/null; then
        isolate=(unshare --net sh -c 'ip link set lo up && exec "$@"' sh)
    fi
    for name in "${names[@]}"; do
        if ((running == JOBS)); then wait -n || true; else running=$((running + 1)); fi
        number=$((number + 1))
        { run_program "[$number/${#names[@]}] $name" tests "${isolate[@]}" "$notes/integration" \
            --exact "$name" || touch "$failed"; } &
    done
    wait
    [[ ! -e $failed ]] && ((number > 0))
}
