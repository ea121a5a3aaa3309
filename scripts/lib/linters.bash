# shellcheck shell=bash disable=SC2154 # target is set by stages.bash
# The jobs of scripts/lint, which scripts/test-deep has too.

lint_workflows() {
    local tools=$target/tools/actionlint
    if ! command -v actionlint >/dev/null && [[ ! -x $tools/bin/actionlint ]]; then
        if ! command -v micromamba >/dev/null; then
            skip workflows "install actionlint or micromamba"
            return
        fi
        micromamba create --yes --quiet --prefix "$tools" --override-channels \
            --channel conda-forge actionlint || return
    fi
    PATH=$PATH:$tools/bin actionlint .github/workflows/*.yml
}

lint_chart() {
    if ! command -v helm >/dev/null && ! command -v micromamba >/dev/null; then
        skip chart "install helm or micromamba"
        return
    fi
    scripts/stages/chart
}

add_linters() {
    add work "lint Rust and shell" scripts/check.sh
    add work "lint the web package" scripts/web.sh --lint
    add work "lint the console" scripts/console.sh --lint
    add work "lint Python" scripts/python.sh
    add work "lint Go and Java" scripts/go-java.sh
    add work "lint the workflows" lint_workflows
    add work "lint the chart" lint_chart
    add work "check the dependencies" scripts/stages/dependencies.sh
}
