# shellcheck shell=bash
# The tests of the crates that scripts/test leaves out or cuts short, and the simulator.

# The tests inside the crates stay unoptimised, except for those of the simulator: compiling them
# again takes longer than they run.
build_unoptimised() { build debug build --workspace --exclude=warlock-sim --bins --tests; }

build_optimised() {
    local tests=("${OPTIMISED[@]}" "$INTEGRATION" warlock-sim/it)
    local packages=("${tests[@]%/*}") parts=("${tests[@]#*/}")
    build deep build --package=warlock-{server,admin,archive} "${packages[@]/#/--package=}" \
        --bin=warlock{d,-admin,-archive,-sim} "${parts[@]/#/--test=}" &&
        build deep build --package=warlock-{server,sim} --tests
}

add_slow() { # debug or deep, program
    add_each "$1" "$2" --fixed-strings --line-regexp --file=tests/slow.list
}

add_crates() {
    local name
    for name in $(programs debug "$INTEGRATION" "${OPTIMISED[@]}"); do
        if [[ " ${UNSHIPPED[*]} " == *" ${name%/*} "* ]]; then
            add_program debug "$name"
        else
            add_slow debug "$name" || return
        fi
    done
    for name in $(programs deep "$INTEGRATION"); do
        add_program deep "$name" --exact "${SKIP_SLOW[@]}"
        add_slow deep "$name" || return
    done
}

add_simulator() {
    local simulator=$OPTIMISED_PROGRAMS/warlock-sim first=${WARLOCK_SEED:-1}
    add work simulator "$simulator" run --from "$first" --seeds 300
    add work "simulator with back ends" "$simulator" run --from "$first" --seeds 30 --backends
    add work "simulator with stopped clocks" "$simulator" run --from "$first" --seeds 30 \
        --stopped-clocks
    add work "simulator twice" "$simulator" run --from "$first" --seeds 20 --twice
    add work "simulator of rooms" "$simulator" rooms --from "$first" --seeds 300
}
