# shellcheck shell=bash
# The part of scripts/web.sh that builds and packs the web package.

readonly PACKAGE=crates/warlock-web
# A new project with the packed archive, and the same tools as the package.
PROJECT=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}/javascript/project")
export PROJECT

tool() { # name, arguments...
    env --chdir=$PACKAGE "node_modules/.bin/$1" "${@:2}"
}

# shellcheck disable=SC2120 # scripts/web.sh gives it arguments
build() { # the examples, or none for all
    local example all=(queue shopping chat) sources=$PACKAGE/examples
    if [[ ${1:-chat} == chat ]]; then scripts/stages/wasm.sh; fi
    build_web_package
    for example in "${@:-${all[@]}}"; do
        refresh "$example" "$PACKAGE/dist $sources/$example $sources/public $sources/*.*" \
            tool vite build --logLevel warn --config examples/vite.config.js "examples/$example"
    done
}

install_project() {
    rm --recursive --force "$PROJECT"
    mkdir --parents "$PROJECT"
    jq '{type, devDependencies: .devDependencies | {vite, typescript, yjs, "y-websocket"}}' \
        $PACKAGE/package.json >"$PROJECT/package.json"
    pack "$PROJECT" >/dev/null
    npm install --silent --prefer-offline --no-audit --prefix "$PROJECT" "$PROJECT"/*.tgz
}

prepare() {
    build
    refresh project "$PACKAGE/dist $PACKAGE/*.json $PROJECT/package-lock.json" install_project
}

pack() { # directory, optionally --without-rooms
    local name
    if [[ ${2:-} != --without-rooms ]]; then scripts/stages/wasm.sh; fi
    build_web_package
    name=$(cd $PACKAGE && npm pack --silent --ignore-scripts --pack-destination "$1")
    echo "$1/$name"
}
