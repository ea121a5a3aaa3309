# shellcheck shell=bash
# The stages and the summary of the test scripts and scripts/lint.

target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
export RUST_BACKTRACE=1 WARLOCK_TEST_CLIENTS=$target/clients
# scripts/setup puts Redis there if it has no root.
PATH=$PATH:$target/debug
notes=$(mktemp --directory)
touch "$notes"/{results,output,counts}
background_jobs=()
clean() {
    for job in "${background_jobs[@]}"; do kill -- "-$job" 2>/dev/null || true; done
    rm --recursive --force "$notes"
}
trap clean EXIT

require_root() { # name of the script
    if ((EUID != 0)); then
        echo "$1: needs root for networks, mounts and chroots; scripts/test does not" >&2
        exit 2
    fi
    export WARLOCK_TEST_STRICT=1
}

# Names the servers that scripts/setup has installed, unless others are named.
use_newer_servers() {
    local pair variable program
    for pair in {REDIS7:redis7,REDIS8:redis8}/bin/redis-server VALKEY:valkey/bin/valkey-server \
        ETCD:etcd/bin/etcd; do
        variable=${pair%:*}_SERVER program=$target/servers/${pair#*:}
        if [[ -z ${!variable:-} && -x $program ]]; then export "$variable=$program"; fi
    done
}

# Runs a stage. A failure does not stop the script, so that one run shows every failure.
stage() { # name, command...
    local name=$1 verdict=ok TIMEFORMAT='%0R %0U %0S' real user system
    shift
    printf '\n===== %s: %s\n' "$name" "$*"
    # In a subshell, because the CPU time of this shell includes background jobs that end meanwhile.
    (time "$@" 2>&1) 2>"$notes/time-$name" || verdict=FAILED
    read -r real user system < <(tail --lines=1 "$notes/time-$name")
    printf '%-14s %-6s %4d s, %4d s of CPU\n' "$name" "$verdict" "$real" $((user + system)) |
        tee --append "$notes/results"
}

# Runs stages beside the others, at this priority. `finish` prints their output.
in_background() { # what to add to the nice value, command...
    local log=$notes/background-${#background_jobs[@]} priority=$(($(nice) + $1))
    # The job gets a process group, so that it can be ended with this script.
    set -o monitor
    { renice --priority "$priority" "$BASHPID" >/dev/null && "${@:2}"; } >"$log" 2>&1 </dev/null &
    background_jobs+=("$!")
    set +o monitor
}

# Reports a test that this machine cannot run. That is a failure with WARLOCK_TEST_STRICT=1.
skip() { # test, reason
    echo "SKIPPED $1: $2" | tee --append "$notes/output"
    [[ -z ${WARLOCK_TEST_STRICT:-} ]]
}

# Waits for the background jobs, prints the summary, and exits with 1 if a stage has failed.
finish() {
    local failures place job
    for place in "${!background_jobs[@]}"; do
        job=${background_jobs[place]}
        tail --lines=+1 --follow --pid="$job" "$notes/background-$place"
        wait "$job" || echo "background     FAILED" >>"$notes/results"
        unset "background_jobs[place]"
    done
    printf '\n===== summary\n'
    cat "$notes/output"
    cat "$notes/results"
    if failures=$(grep --count FAILED "$notes/results"); then
        echo "$failures of $(wc --lines <"$notes/results") stages failed"
    else
        echo "all stages passed in $((SECONDS / 60)) min $((SECONDS % 60)) s"
    fi
    # A stage that fails outside its tests, such as the build, counts as one failure.
    awk -v "stages=$failures" '{ passed += $1; failed += $2; skipped += $3 } END {
        failed = failed > stages ? failed : stages
        if (NR || failed) printf "%d passed, %d failed, %d skipped\n", passed, failed, skipped
    }' "$notes/counts"
    if ((failures > 0)); then exit 1; fi
}
