# shellcheck shell=bash
# Stands in for the scheduler and the kubelet in the namespace live. It runs a warlockd for each
# node's pod, whatever its image, and the command of each setup pod, and reports their status. No
# pod starts with the image "wrong". These files in $live steer it:
#
#   down-N   the node in pod N does not run
#   dead-N   the same, and the pod keeps its status and cannot end
#   api      the value of KUBERNETES_SERVICE_HOST
#
# It lists deleted pods in $live/replaced, with "!" if that has left no majority.

readonly POD_NETWORK=10.213.76
declare -A processes names reports

kube() { kubectl --namespace live "$@"; }

is_node_ready() { # number
    curl --silent --fail --noproxy '*' --max-time 2 "$POD_NETWORK.1$1:9379/readyz/peers" >/dev/null
}

# Needs a network and mounts of its own.
start_kubelet() { # directory of the server's state, directory of the programs
    live=$1/live programs=$2
    local number account=$live/var/run/secrets/kubernetes.io/serviceaccount
    mkdir --parents "$account"
    cp "$1/apiserver.crt" "$account/ca.crt"
    echo live >"$account/namespace"
    echo 127.0.0.1 >"$live/api"
    echo 127.0.0.1 localhost kubernetes.default.svc >"$live/hosts"
    for number in 0 1 2; do
        ip address add "$POD_NETWORK.1$number/32" dev lo
        echo "$POD_NETWORK.1$number warlock-$number.warlock-nodes" >>"$live/hosts"
        mount --mkdir --types tmpfs --options size=1g volume "$live/volume-$number"
    done
    mount --bind "$live/hosts" /etc/hosts
    mount --types tmpfs shm /dev/shm
    kubectl create namespace live
    while true; do follow_pods || true && sleep 0.5; done &>"$live/kubelet.log" &
}

stop_container() { # uid
    if [[ -n ${processes[$1]:-} ]]; then
        kill -- "-${processes[$1]}"
        wait "${processes[$1]}"
    fi
    unset "processes[$1]"
}

# Only a pod on a machine ends gracefully. The disruption budget misses the end of any other.
begin_pod() { # uid, name
    kube create --filename - <<<"{apiVersion: v1, kind: Binding, metadata: {name: $2},
        target: {name: machine}}"
    names[$1]=$2
}

end_pod() { # uid
    local number others=0
    stop_container "$1"
    if [[ ${names[$1]} == warlock-? ]]; then
        for number in 0 1 2; do if is_node_ready $number; then others=$((others + 1)); fi; done
        echo "${names[$1]}$( ((others >= 2)) || echo '!')" >>"$live/replaced"
    fi
    unset "names[$1]"
}

report() { # uid, phase, ready, address
    [[ ${reports[$1]:-} != "$*" ]] || return 0
    kube patch pod "${names[$1]}" --subresource status --type merge --patch '{
        "metadata": {"uid": "'"$1"'"}, "status": {"phase": "'"$2"'", "podIP": "'"$4"'",
        "podIPs": [{"ip": "'"$4"'"}], "conditions": [{"type": "Ready", "status": "'"$3"'"}]}}' &&
        reports[$1]=$*
}

run_node() { # uid, number
    local address=$POD_NETWORK.1$2 ready=False
    if [[ -e $live/down-$2 || -e $live/dead-$2 ]]; then
        stop_container "$1"
    elif [[ -z ${processes[$1]:-} ]]; then
        setsid "$programs/warlockd" --node_id $(($2 + 1)) --cluster.start join \
            --cluster.founders_file "$live/founders" --data_dir "$live/volume-$2/data" \
            --peer.advertise "warlock-$2.warlock-nodes:7379" --peer.listen "$address:7379" \
            --client.listen "$address:6379" --http.listen "$address:9379" \
            --security.protected off --client.polling_us 0 &>>"$live/warlock-$2.log" &
        processes[$1]=$!
    fi
    if is_node_ready "$2"; then ready=True; fi
    [[ -e $live/dead-$2 ]] || report "$1" Running $ready "$address"
}

# The pod of the last release's Job has no probe, and ends.
run_setup() { # uid, service account, startup probe, command
    local phase=Running ready=False
    if [[ -z ${processes[$1]:-} ]]; then
        rm --force /dev/shm/ready
        kube create token "$2" >"$live/var/run/secrets/kubernetes.io/serviceaccount/token" || return
        _WARLOCK_MACHINE=$live KUBERNETES_SERVICE_HOST=$(<"$live/api") \
            KUBERNETES_SERVICE_PORT=6443 PATH=$programs:$PATH \
            setsid sh -c "$4 && touch $live/ended-$1" &>"$live/setup.log" &
        processes[$1]=$!
    fi
    if [[ -e $live/ended-$1 ]]; then phase=Succeeded; elif sh -c "$3"; then ready=True; fi
    report "$1" $phase $ready "$POD_NETWORK.20"
}

follow_pods() {
    local objects pods uid name image account probe command
    objects=$(kube get pods,configmaps --output json) || return
    jq --join-output '.items[].data.founders // empty' <<<"$objects" >"$live/founders.new"
    mv "$live/founders.new" "$live/founders"
    pods=$(jq --raw-output '.items[]
        | select(.kind == "Pod" and (.metadata.deletionTimestamp | not))
        | .spec.containers[0] as $it
        | [.metadata.uid, .metadata.name, $it.image, .spec.serviceAccountName,
            ($it.startupProbe.exec.command // ["false"] | @sh), ($it.command | @sh)]
        | join("\t") | gsub("\n"; "; ")' <<<"$objects")
    for uid in "${!names[@]}"; do [[ $pods == *"$uid"* ]] || end_pod "$uid"; done
    for name in $(jq --raw-output '.items[].metadata | select(.deletionTimestamp).name' \
        <<<"$objects"); do
        [[ -e $live/dead-${name##*-} ]] || kube delete pod "$name" --force --wait=false
    done
    while IFS=$'\t' read -r uid name image account probe command; do
        [[ -n $uid && $image != wrong ]] || continue
        [[ -v names[$uid] ]] || begin_pod "$uid" "$name"
        case $name in
            warlock-?) run_node "$uid" "${name##*-}" ;;
            *) run_setup "$uid" "$account" "$probe" "$command" ;;
        esac </dev/null
    done <<<"$pods"
}

await() { # what, command...
    local deadline=$((SECONDS + 180))
    until "${@:2}"; do
        ((SECONDS < deadline)) || give_up "not in time: $1"
        sleep 0.5
    done
}

give_up() { tail "$live"/*.log "$live/replaced" || true && kube get pods && fail "$1"; }

has_setup_said() { grep --quiet --no-messages "$1" "$live/setup.log"; }
were_replaced() { [[ $(sort "$live/replaced" | xargs) == "$1" ]]; } # names of pods, sorted

all_run() { # image
    [[ $(kube get pods --selector app=warlock --output \
        'jsonpath={range .items[*]}{.spec.containers[0].image}={..conditions[0].status} {end}') == \
        "$1=True $1=True $1=True " ]]
}
