# shellcheck shell=bash
# Records the values of a released Helm chart, and checks a chart against such records.

fail() { echo "chart: $*" >&2 && exit 1; }

# The chart must have the recorded defaults, and each recorded value must change the manifest.
check_release() { # chart, directory of the records
    local value needed before after template=(helm template warlock "$1" --set image=any)
    diff --unified <("${template[@]}" --set backup.enabled=true --values "$2/values.yaml") \
        <("${template[@]}" --set backup.enabled=true) || fail "restore the defaults of $2"
    while read -r value needed; do
        before=$("${template[@]}" --set "$needed")
        after=$("${template[@]}" --set "$needed" --set "$value") || fail "$2: $value is refused"
        [[ $before != "$after" ]] || fail "$2: $value has no effect"
    done < <(grep '^[a-z]' "$2/chart.list")
}

record() { # commit, empty directory
    local name records=tests/releases/$1
    local names='paths(objects | (.type or .enum) and (.properties | not))
        | select(.[-2] == "properties") | . - ["properties", "global"] | join(".")'
    git archive "$1:config/helm" | tar --extract --directory "$2"
    for name in $(jq --raw-output "$names" "$2/values.schema.json"); do
        grep --quiet "^${name}[.=]" tests/releases/values.list || fail "add $name to values.list"
    done
    mkdir --parents "$records"
    cp "$2/values.yaml" "$records/"
    echo "# Recorded from $1 by scripts/stages/chart. Do not edit." >"$records/chart.list"
    grep '^[a-z]' tests/releases/values.list >>"$records/chart.list"
    check_release "$2" "$records"
}
