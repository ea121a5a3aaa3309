# shellcheck shell=bash
# Records the values of a released Helm chart, and checks a chart against such records.

fail() { echo "chart: $*" >&2 && exit 1; }

# Each value in the list must change the manifest.
check_values() { # chart, lines of values.list
    local value needed after template=(helm template warlock "$1" --set image=any)
    local -A before
    while read -r value needed; do
        : "${before[with $needed]:=$("${template[@]}" --set "$needed")}"
        after=$("${template[@]}" --set "$needed" --set "$value") || fail "$value is refused"
        [[ ${before[with $needed]} != "$after" ]] || fail "$value has no effect"
    done < <(grep '^[a-z]' <<<"$2")
}

# The chart must have the recorded defaults, and must work with only those: that is all it gets from
# helm upgrade --reuse-values.
check_defaults() { # chart, directory of the records, directory for a copy
    local values=(--set 'image=any,backup.enabled=true,monitoring.podMonitor=true')
    cp --recursive --no-target-directory "$1" "$3"
    cp "$2/values.yaml" "$3/"
    diff --unified <(helm template warlock "$3" "${values[@]}") \
        <(helm template warlock "$1" "${values[@]}") || fail "restore the defaults of $2"
}

record() { # commit, empty directory
    local name records=tests/releases/$1
    local names='paths(objects | (.type or .enum) and (.properties | not))
        | select(.[-2] == "properties") | . - ["properties"] | join(".") | select(. != "enabled")'
    git archive "$1:config/helm" | tar --extract --directory "$2"
    for name in $(jq --raw-output "$names" "$2/values.schema.json"); do
        grep --quiet "^${name}[.=[]" tests/releases/values.list || fail "add $name to values.list"
    done
    mkdir --parents "$records"
    cp "$2/values.yaml" "$records/"
    echo "# Recorded from $1 by scripts/stages/chart. Do not edit." >"$records/chart.list"
    grep '^[a-z]' tests/releases/values.list >>"$records/chart.list"
    check_values "$2" "$(cat "$records/chart.list")"
}
