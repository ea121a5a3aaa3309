# shellcheck shell=bash
# The stages and the summary of scripts/test and scripts/test-deep.

target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
export RUST_BACKTRACE=1 WARLOCK_TEST_CLIENTS=$target/clients
notes=$(mktemp --directory)
touch "$notes"/{results,output,background}
background_job=
clean() {
    if [[ -n $background_job ]]; then kill -- "-$background_job" 2>/dev/null || true; fi
    rm --recursive --force "$notes"
}
trap clean EXIT

# Runs a stage. A failure does not stop the script, so that one run shows every failure.
stage() { # name, command...
    local name=$1 began=$SECONDS verdict=ok
    shift
    printf '\n===== %s: %s\n' "$name" "$*"
    "$@" || verdict=FAILED
    printf '%-14s %-6s %4d s\n' "$name" "$verdict" $((SECONDS - began)) >>"$notes/results"
}

# Runs stages that only compute, at the lowest priority, while cluster tests mostly wait.
in_background() { # command...
    # The job gets a process group, so that it can be ended with this script.
    set -o monitor
    { renice --priority 19 "$BASHPID" >/dev/null && "$@"; } >"$notes/background" 2>&1 </dev/null &
    background_job=$!
    set +o monitor
}

# Reports a test that this machine cannot run. That is a failure with WARLOCK_TEST_STRICT=1.
skip() { # test, reason
    echo "SKIPPED $1: $2" | tee --append "$notes/output"
    [[ -z ${WARLOCK_TEST_STRICT:-} ]]
}

# Waits for the background job, prints the summary, and exits with 1 if a stage has failed.
finish() {
    local failures
    if [[ -n $background_job ]]; then
        tail --lines=+1 --follow --pid="$background_job" "$notes/background"
        wait "$background_job" || echo "background     FAILED" >>"$notes/results"
        background_job=
    fi
    printf '\n===== summary\n'
    grep --no-filename --extended-regexp '^(SKIPPED|FAILED) ' "$notes"/{output,background} || true
    cat "$notes/results"
    if failures=$(grep --count FAILED "$notes/results"); then
        echo "$failures of $(wc --lines <"$notes/results") stages failed"
        exit 1
    fi
    echo "all stages passed in $((SECONDS / 60)) min $((SECONDS % 60)) s"
}
