# shellcheck shell=bash
# The working folder, the stages and the summary of the test scripts and scripts/lint.

if [[ ! ${WARLOCK_SEED:-1} =~ ^[0-9]+$ ]]; then
    echo "WARLOCK_SEED must be a number" >&2
    exit 2
fi

target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
export RUST_BACKTRACE=1 WARLOCK_TEST_CLIENTS=$target/clients
# scripts/setup may have put Redis there.
PATH=$PATH:$target/debug
# All temporary files of a run are in here. Some tests start programs as another user.
notes=$(mktemp --directory)
chmod 711 "$notes"
mkdir --mode=1777 "$notes/tmp"
export TMPDIR=$notes/tmp
touch "$notes"/{results,output,counts}

# Stops the descendants of this script, so that none starts or orphans another. Prints their ids.
freeze_descendants() {
    local -A frozen=([$$]=1)
    local child parent count=0
    while ((count < ${#frozen[@]})); do
        count=${#frozen[@]}
        while IFS=$'/\t' read -r _ _ child _ parent; do
            if [[ -z ${frozen[$parent]:-} || -n ${frozen[$child]:-} ]]; then continue; fi
            if ((child == BASHPID)) || ! kill -STOP "$child" 2>/dev/null; then continue; fi
            frozen[$child]=1
            echo "$child"
        done < <(grep --no-messages '^PPid:' /proc/[0-9]*/status)
    done
}

# Leaves no process and no folder, also after Ctrl-C. Only a finished run keeps what failed.
clean() {
    local process processes
    trap '' HUP INT TERM
    mapfile -t processes < <(freeze_descendants)
    disown -a
    for process in "${processes[@]}"; do
        # The group of a job also has its orphans.
        kill -KILL -- "-$process" "$process" 2>/dev/null || true
    done
    for process in "${processes[@]}"; do
        while grep --quiet --no-messages '^State:.[RSDT]' "/proc/$process/status"; do :; done
    done
    if [[ ! -e $notes/keep ]]; then rm --recursive --force --one-file-system "$notes"; fi
}
trap clean EXIT
trap 'exit 129' HUP
trap 'echo " stopping" && exit 130' INT
trap 'exit 143' TERM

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
        ETCD:etcd/bin/etcd MINIO:minio/bin/minio; do
        variable=${pair%:*}_SERVER program=$target/servers/${pair#*:}
        if [[ -z ${!variable:-} && -x $program ]]; then export "$variable=$program"; fi
    done
    if [[ -n ${MINIO_SERVER:-} ]]; then PATH=${MINIO_SERVER%/*}:$PATH; fi
}

# Runs a stage. A failure does not stop the script, so that one run shows every failure.
stage() { # name, command...
    local name=$1 verdict=ok TIMEFORMAT='%0R %0U %0S' real user system
    shift
    printf '\n===== %s\n' "$name"
    # In a process group of its own, so that Ctrl-C reaches only this shell, which then ends all.
    set -o monitor
    (set +o errexit && time "$@" 2>&1) 2>"$notes/time" </dev/null &
    set +o monitor
    wait "$!" || verdict=FAILED
    read -r real user system < <(tail --lines=1 "$notes/time")
    printf '%-14s %-6s %4d s, %4d s of CPU\n' "$name" "$verdict" "$real" $((user + system)) |
        tee --append "$notes/results"
}

# Reports a check that this machine cannot run. That is a failure with WARLOCK_TEST_STRICT=1.
skip() { # check, reason
    echo "SKIPPED $1: $2" | tee --append "$notes/output"
    [[ -z ${WARLOCK_TEST_STRICT:-} ]]
}

# Prints the summary, and exits with 1 if a stage has failed.
finish() {
    local failures skipped
    printf '\n===== summary\n'
    awk '!/^SKIPPED / || !seen[$0]++' "$notes/output"
    cat "$notes/results"
    failures=$(grep --count FAILED "$notes/results") || true
    skipped=$(sort --unique "$notes/output" | grep --count '^SKIPPED ') || true
    # A stage that fails outside its tests, such as the build, counts as one failure.
    awk -v "stages=$failures" -v "skipped=$skipped" -v "seconds=$SECONDS" '
        { passed += $1; failed += $2 }
        END {
            printf "finished in %d min %d s\n", seconds / 60, seconds % 60
            failed = failed > stages ? failed : stages
            printf "%d passed, %d failed, %d skipped\n", passed, failed, skipped
        }' "$notes/counts"
    if grep --quiet '^its files are in ' "$notes/output"; then touch "$notes/keep"; fi
    if ((failures > 0)); then exit 1; fi
}
