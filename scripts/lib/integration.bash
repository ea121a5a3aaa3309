# shellcheck shell=bash disable=SC2154 # target and notes are set by stages.bash
# Divides the integration tests in tests/it between the scripts, and runs them.

# scripts/test runs the tests whose names start with one of these, in this order.
readonly QUICK=(
    tidy:: manual::sessions::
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
    # Last, because some of them run cargo and have to wait for clippy.
    releases::
)
# scripts/test-releases runs these. scripts/test-deep runs it, and every test that is left.
readonly ROLLING=rolling::

readonly TEST_SECONDS_MAX=600
# The command under which run_tests starts each test.
wrapper=()
tests=$notes/integration-tests

# Builds the programs and all tests, and links `tests` to the program of the integration tests.
# Always the whole workspace: a smaller selection has other features and is compiled again.
build() {
    local program
    program=$(cargo build --workspace --bins --tests --locked \
        --message-format=json-render-diagnostics | grep --fixed-strings '/tests#warlock-tests@' |
        sed --quiet 's|.*"executable":"\([^"]*/deps/it-[^"]*\)".*|\1|p') || return
    # Tells the tests that the programs are current.
    touch "$target/debug/warlock-tests.built"
    [[ -x $program ]] && ln --symbolic "$program" "$tests"
}

list_tests() { # all, quick or deep
    local quick all prefix
    quick=$(IFS='|' && echo "${QUICK[*]}")
    all=$("$tests" --list --format=terse | sed --quiet 's/: test$//p') || return
    case $1 in
        all) echo "$all" ;;
        quick) for prefix in "${QUICK[@]}"; do grep "^$prefix" <<<"$all" || true; done ;;
        deep) grep --extended-regexp --invert-match "^($quick|$ROLLING)" <<<"$all" ;;
    esac
}

# Runs each test in a process of its own, one after the other, and without cargo, whose lock the
# background job holds. A test is skipped if the harness reports that it lacks root or a program.
run_tests() { # test...
    local name began reason passed=0 failed=0 skipped=0 log=$notes/test-$BASHPID
    local unmet='.*(needs root|run scripts/setup)'
    # A node of the back end redis says it in its own words.
    command -v redis-server >/dev/null || unmet+='|apt install redis-server'
    for name in "$@"; do
        began=$SECONDS
        if timeout --foreground "$TEST_SECONDS_MAX" "${wrapper[@]}" env --chdir=tests "$tests" \
            --exact "$name" >"$log" 2>&1 </dev/null; then
            printf 'ok %4d s  %s\n' $((SECONDS - began)) "$name"
            passed=$((passed + 1))
        elif reason=$(grep --max-count=1 --only-matching --extended-regexp "$unmet" "$log") &&
            skip "$name" "$reason"; then
            skipped=$((skipped + 1))
            # The harness keeps the data of a failed test.
            sed --quiet 's/^everything of this cluster is kept in Some("\(.*\)")$/\1/p' "$log" |
                xargs --no-run-if-empty --delimiter='\n' rm --recursive --force
        else
            cat "$log"
            echo "FAILED $name after $((SECONDS - began)) s" | tee --append "$notes/output"
            failed=$((failed + 1))
        fi
    done
    echo "integration tests: $passed passed; $failed failed; $skipped skipped"
    ((failed == 0 && passed > 0))
}

integration() { # quick or deep, options of grep that select some
    local names
    mapfile -t names < <(list_tests "$1" | grep --extended-regexp "${@:2}")
    run_tests "${names[@]}"
}

# From now on each test has a network of its own, so it can run beside those of another job.
isolate_tests() {
    export WARLOCK_TEST_LANE=-isolated
    wrapper=(unshare --net sh -c 'ip link set lo up && exec "$@"' sh)
}
