# shellcheck shell=bash disable=SC2154 # notes is set by stages.bash
# The queue from which all tests and checks run. A job may add jobs, as a build adds its tests.
#
# A `test` is a program. It has a time limit, and its own temporary folder and, under root, its own
# network, mounts and processes. The longest start first. `work`, such as a build or a linter, may
# also be a function. It starts in the order given, and gets the time in which the tests wait.

# With FULL=1, some tests take their long form.
readonly TEST_SECONDS_MAX=$((${FULL:-0} ? 3600 : 600))
# A test with a cluster waits for most of its time.
declare -A slots=([test]=${WARLOCK_TEST_JOBS:-$(($(nproc) < 6 ? $(nproc) + 2 : 8))} [work]=2)
if [[ ! ${slots[test]} =~ ^[1-9][0-9]*$ ]]; then
    echo "WARLOCK_TEST_JOBS must be a number above 0" >&2
    exit 2
fi
declare -A usual_seconds
while read -r seconds _ name; do usual_seconds[$name]=$seconds; done \
    < <(grep '^[0-9]' tests/durations.list)
mkdir --parents "$notes"/queue/{test,work}
mkfifo "$notes/ended"
isolate=()
if ((EUID == 0)) && scripts/lib/isolate true 2>/dev/null; then
    isolate=("$PWD/scripts/lib/isolate")
fi

add() { # test or work, name, command...
    local place file
    added=$((${added:-0} + 1))
    printf -v place '%04d-%d-%05d' $((9999 - ${usual_seconds[$2]:-0})) "$BASHPID" "$added"
    if [[ $1 == work ]]; then printf -v place '%d-%05d' "$BASHPID" "$added"; fi
    printf '%s\0' "${@:2}" >"$notes/queue/$place"
    mv "$notes/queue/$place" "$notes/queue/$1/"
}

# Runs a job, and prints one line unless it fails.
run_job() { # test or work, number, name, command...
    local kind=$1 folder=$notes/$2 name=$3 status=0 real user system TIMEFORMAT='%0R %1U %1S'
    local command=("${@:4}") progress=$2
    mkdir --mode=1777 "$folder"
    if [[ $kind == test ]]; then
        command=(timeout --foreground --verbose --signal=KILL "$TEST_SECONDS_MAX" "${isolate[@]}"
            "${command[@]}")
    else
        echo "started $name"
        renice --priority 19 "$BASHPID" >/dev/null
    fi
    { time (TMPDIR=$folder "${command[@]}" &>"$folder.log"); } 2>"$folder.time" || status=$?
    read -r real user system < <(tail --lines=1 "$folder.time")
    echo "$real $(((10#${user//[.,]/} + 10#${system//[.,]/}) / 10)) $name" >>"$notes/durations"
    count_tests "$folder.log" "$status" >>"$notes/counts"
    grep '^SKIPPED ' "$folder.log" | tee --append "$notes/output" || true
    if ((status == 0)); then
        printf 'ok %4d s  [%d] %s\n' "$real" "$progress" "$name"
        rm --recursive --force "$folder"
        return
    fi
    cat "$folder.log"
    {
        echo "FAILED $name after $real s"
        grep --max-count=2 --after-context=2 ' panicked at ' "$folder.log" || true
        rmdir "$folder" 2>/dev/null || echo "its files are in $folder"
    } | tee --append "$notes/output"
    touch "$notes/failed"
}

# Prints how many tests passed and failed. Rust's harness counts a skipped test as passed, and says
# nothing if the program crashes. Any other job is one test.
count_tests() { # its output, its exit status
    awk -v "status=$2" '
        /^test result: / { passed += $4; failed += $6; is_rust = 1 }
        /^SKIPPED / { skipped++ }
        END {
            if (!is_rust) passed = !status
            print (passed > skipped ? passed - skipped : 0), (status && !failed ? 1 : failed + 0)
        }' "$1"
}

# Runs all jobs, and fails if one has.
run_queue() {
    local -A running=([test]=0 [work]=0)
    local kind file job group ended started=0
    exec {ended}<>"$notes/ended"
    rm --force "$notes/failed"
    while true; do
        for kind in work test; do
            for file in "$notes/queue/$kind"/*; do
                if [[ ! -e $file ]] || ((running[$kind] == slots[$kind])); then break; fi
                mapfile -d '' job <"$file" && rm "$file"
                running[$kind]=$((running[$kind] + 1)) started=$((started + 1))
                # The job gets a process group, which ends with it.
                set -o monitor
                (
                    trap 'echo "$kind $BASHPID" >"$notes/ended"' EXIT
                    run_job "$kind" "$started" "${job[@]}"
                ) </dev/null {ended}<&- &
                set +o monitor
                disown
            done
        done
        if ((running[test] + running[work] == 0)); then break; fi
        read -r -u "$ended" kind group
        kill -KILL -- "-$group" 2>/dev/null || true
        running[$kind]=$((running[$kind] - 1))
    done
    [[ ! -e $notes/failed ]] && ((started > 0))
}
