# shellcheck shell=bash
# Runs the chart under the real controllers of Kubernetes. This file stands in for the kubelet: it
# runs a warlockd for each pod and the program of the Job, and reports the status of the pods.

readonly POD_NETWORK=10.213.76
declare -A pod_uids pod_processes

kube() { kubectl --namespace live "$@"; }

await() { # what, command...
    local deadline=$((SECONDS + 120))
    until play_kubelet && "${@:2}"; do
        ((SECONDS < deadline)) || { tail "$live"/*.log && kube get pods && fail "not in time: $1"; }
        sleep 0.5
    done
}

stop_pod() { # number
    if [[ -n ${pod_processes[$1]:-} ]]; then
        kill "${pod_processes[$1]}" 2>/dev/null || true
        wait "${pod_processes[$1]}" || true
    fi
    pod_processes[$1]=
}

# Follows the pods once. One with a file down-NUMBER does not start.
play_kubelet() {
    local name uid number address ready
    kube get configmap warlock-founders --output 'jsonpath={.data.founders}' >"$live/founders.new"
    mv "$live/founders.new" "$live/founders"
    while read -r name uid; do
        number=${name##*-} address=$POD_NETWORK.1${name##*-}
        if [[ $uid != "${pod_uids[$number]:-}" || -e $live/down-$number ]]; then
            stop_pod "$number"
            if [[ $uid != "${pod_uids[$number]:-}" ]]; then echo "$name" >>"$live/created"; fi
            pod_uids[$number]=$uid
        fi
        if [[ -z ${pod_processes[$number]:-} && ! -e $live/down-$number ]]; then
            "$programs/warlockd" --node_id $((number + 1)) --cluster.start join \
                --cluster.founders_file "$live/founders" --data_dir "$live/volume-$number" \
                --client.listen "$address:6379" --peer.listen "$address:7379" \
                --http.listen "$address:9379" &>>"$live/$name.log" &
            pod_processes[$number]=$!
        fi
        ready=False
        if curl --silent --fail --noproxy '*' "$address:9379/readyz/peers"; then ready=True; fi
        kube patch pod "$name" --subresource status --type merge --patch '{"status": {
            "phase": "Running", "podIP": "'"$address"'", "podIPs": [{"ip": "'"$address"'"}],
            "conditions": [{"type": "Ready", "status": "'$ready'"}]}}' 2>&1 || true
    done >/dev/null < <(kube get pods --selector app=warlock --no-headers \
        --output custom-columns=:metadata.name,:metadata.uid)
}

# Runs the command of the chart's Job, with the token of its service account.
start_job() {
    local command account=$live/var/run/secrets/kubernetes.io/serviceaccount
    mkdir --parents "$account"
    cp "$live/../apiserver.crt" "$account/ca.crt"
    echo live >"$account/namespace"
    kube create token "$(kube get jobs --output 'jsonpath={..serviceAccountName}')" \
        >"$account/token"
    read -ra command <<<"$(kube get jobs --output 'jsonpath={..command[*]}')"
    _WARLOCK_MACHINE=$live KUBERNETES_SERVICE_HOST=127.0.0.1 KUBERNETES_SERVICE_PORT=6443 \
        PATH=$programs "${command[@]}" &>"$live/job.log" &
    job=$!
}

has_job_ended() { ! kill -0 "$job" 2>/dev/null; }
has_job_said() { grep --quiet "$1" "$live/job.log"; }
was_created() { [[ $(xargs <"$live/created") == "$1" ]]; } # names of pods
finish_job() { await "the Job ends" has_job_ended && wait "$job"; }

# Gives the controllers and the Job time to do what they must not.
stay() { for _ in {1..10}; do play_kubelet && sleep 0.5; done; }

check_controllers() { # directory of the server's state, directory of the programs
    local live=$1/live programs=$2 job number record
    mkdir "$live"
    for number in 0 1 2; do ip address add "$POD_NETWORK.1$number/32" dev lo; done
    kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
        --controllers statefulset,disruption,serviceaccount &>"$1/controllers.log" &
    # It begins with the rolling update that earlier releases have.
    helm install warlock config/helm --namespace live --create-namespace \
        --set updateStrategy.type=RollingUpdate >/dev/null

    echo "chart: the Job founds the cluster only when all pods have answered"
    touch "$live/down-2"
    start_job
    await "the Job waits" has_job_said "the pod warlock-2 to answer"
    [[ ! -s $live/founders ]] || fail "the Job has not waited for all pods"
    rm "$live/down-2"
    finish_job
    record=$(<"$live/founders")

    echo "chart: an upgrade replaces no running pod while another is down"
    touch "$live/down-0"
    play_kubelet
    : >"$live/created"
    helm upgrade warlock config/helm --namespace live --set image=newer >/dev/null
    start_job
    await "the pod that is down is replaced" was_created warlock-0
    stay
    was_created warlock-0 || fail "the upgrade has taken the majority away"
    rm "$live/down-0"
    finish_job
    was_created "warlock-0 warlock-2 warlock-1" || fail "the upgrade has left pods out"

    echo "chart: pods that have lost their volumes found no second cluster"
    for number in 0 1 2; do stop_pod "$number"; done
    rm --recursive "$live"/volume-*
    play_kubelet
    helm upgrade warlock config/helm --namespace live --reuse-values --set image=newest >/dev/null
    start_job
    stay
    [[ $(<"$live/founders") == "$record" && -z $(find "$live" -name membership) ]] ||
        fail "a second cluster was founded"
}
