# shellcheck shell=bash disable=SC2154 # the stage sets programs
# The S3 server and the application of the stage archive-check. Both run beside the machines, on
# their network, which has no way out.

readonly OUTSIDE=10.0.0.100 LOGIN=/run/app.login ACKNOWLEDGED=/run/acknowledged
# shellcheck disable=SC2034 # the stage uses it
readonly S3="export AWS_ACCESS_KEY_ID=warlock AWS_SECRET_ACCESS_KEY=warlock-secret \
AWS_REGION=us-east-1 AWS_ENDPOINT_URL=http://$OUTSIDE:9000"

start_store() { # program of MinIO
    ip link set lo up
    ip address add "$OUTSIDE/24" dev machines
    mkdir --parents /run/minio/data/backups
    MINIO_ROOT_USER=warlock MINIO_ROOT_PASSWORD=warlock-secret MINIO_BROWSER=off MINIO_UPDATE=off \
        "$1" server --quiet --address "$OUTSIDE:9000" --certs-dir /run/minio/certs /run/minio/data &
    retry curl --silent --fail --noproxy '*' "http://$OUTSIDE:9000/minio/health/cluster"
}

app() { # machine, command...
    "$programs/warlock-admin" --addr "10.0.0.$1" --credentials "$LOGIN" --timeout 5s exec "${@:2}"
}

# Counts under a lock, and notes the time, the fencing token and the count of each round.
count_once() { # machine
    local token count
    token=$(app "$1" LOCK.ACQUIRE app:lock "worker-$RANDOM" PX 3000) && [[ $token =~ ^[0-9]+$ ]] &&
        count=$(app "$1" INCR app:count) &&
        echo "$EPOCHSECONDS $token $count" >>"$ACKNOWLEDGED" &&
        app "$1" LOCK.RELEASE app:lock "$token" >/dev/null
}

start_load() { # machine
    : >"$ACKNOWLEDGED"
    while true; do count_once "$1" || sleep 0.1; done 2>/dev/null &
    load=$!
}

stop_load() { kill "$load" && { wait "$load" || true; }; }

await_rounds() { # how many more
    retry awk -v "wanted=$(($(wc --lines <"$ACKNOWLEDGED") + $1))" 'END { exit NR < wanted }' \
        "$ACKNOWLEDGED"
}
