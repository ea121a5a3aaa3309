#!/usr/bin/env bash
# Checks the clients for Go and Java. It needs Go 1.19, a C compiler and JDK 17, and no network.
#
#   scripts/go-java.sh           gofmt, go vet, and javac with all warnings as errors
#   scripts/go-java.sh --build   the programs that scripts/python.sh --test runs against real nodes,
#                                in target/go and target/java; those in Go with the race detector
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/lib/npm.bash
source scripts/lib/npm.bash

target=${CARGO_TARGET_DIR:-target}
go_folder=$(realpath --canonicalize-missing "$target/go")
# With these, Go needs neither a home directory nor git.
export GOCACHE=$go_folder/cache GOPATH=$go_folder GOPROXY=off GOFLAGS=-buildvcs=false

compile_go() (
    cd crates/warlock-go
    go build -race -o "$go_folder/programs/actor" ./internal/actor
    go build -o "$go_folder/programs/section" ./internal/section
    go test -race -c -o "$go_folder/programs/tests"
)

compile_java() {
    rm --recursive --force "$target/java"
    javac -J-XX:TieredStopAtLevel=1 --release 17 -Xlint:all -Xdoclint:all,-missing -Werror \
        -d "$target/java" crates/warlock-java/{src/main/java,tests}/warlock/*.java
}

lint_go() (
    cd crates/warlock-go
    changes=$(gofmt -d .) || changes+=" (gofmt has failed)"
    if [[ -n $changes ]]; then
        echo "$changes"
        exit 1
    fi
    go vet ./...
)

if ! command -v go >/dev/null || ! command -v javac >/dev/null; then
    echo "there is no go or no javac: install Go and a JDK, or run scripts/setup" >&2
    exit 1
fi
case "$*" in
    "") lint_go ;;
    --build) refresh go "crates/warlock-go $target/go/programs" compile_go ;;
    *)
        echo "usage: scripts/go-java.sh [--build]" >&2
        exit 2
        ;;
esac
refresh java "crates/warlock-java/src crates/warlock-java/tests $target/java" compile_java
