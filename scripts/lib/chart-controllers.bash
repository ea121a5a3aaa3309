# shellcheck shell=bash
# Runs the chart and real nodes under the real controllers of Kubernetes, beside faults.
# shellcheck disable=SC2154 # start_kubelet sets $live and $programs

start_controllers() { # directory of the server's state
    local controllers=statefulset,deployment,replicaset,job,disruption,serviceaccount
    kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
        --controllers $controllers,garbagecollector &>"$1/controllers.log" &
}

# Begins an upgrade. `finish` waits for Helm, which must not return before all pods run the image.
begin() { # image, options of Helm...
    : >"$live/replaced"
    image=$1
    helm upgrade --install warlock config/helm --namespace live --reuse-values --wait \
        --timeout 4m --set "image=$1" "${@:2}" >/dev/null &
    helm_process=$!
}

finish() { # the pods that were replaced
    wait "$helm_process" || give_up "Helm has failed"
    all_run "$image" || give_up "Helm has returned too early"
    were_replaced "$1" || give_up "these were not the pods that were replaced: $1"
}

# Gives the setup pod time to do what it must not.
hold() { # what it says, the pods that were replaced
    await "the setup pod says: $1" has_setup_said "$1"
    sleep 8
    were_replaced "$2" || give_up "these were not the only pods that were replaced: $2"
}

limit_range() { # least memory
    kube apply --filename - <<END
{apiVersion: v1, kind: LimitRange, metadata: {name: own}, spec: {limits: [{type: Container,
  min: {cpu: 50m, memory: $1}, default: {cpu: 1, memory: 1Gi}, maxLimitRequestRatio: {cpu: 2}}]}}
END
}

admin() { "$programs/warlock-admin" --addr "$POD_NETWORK.11:6379" "$@"; }

# Once the others see that the first disk is full.
is_last_node_needed() {
    [[ $(admin --json check n3) == *'"can_stop":false'*'disk full on n1'* ]]
}

check_founding() {
    echo "chart: with a LimitRange and a named server, all pods that have answered found a cluster"
    limit_range 64Mi
    echo kubernetes.default.svc >"$live/api"
    touch "$live/down-2"
    begin first
    hold "the pod warlock-2 to answer" ""
    [[ ! -s $live/founders ]] || fail "the setup pod has not waited for all pods"
    rm "$live/down-2"
    finish ""
    echo 127.0.0.1 >"$live/api"
}

check_faults() {
    echo "chart: an upgrade replaces no running pod while another is down"
    touch "$live/down-0"
    await "the pod is down" eval '! all_run first'
    begin second --set resources.limits.memory=2Gi
    hold "replacing the pod warlock-0" warlock-0
    rm "$live/down-0"
    finish "warlock-0 warlock-1 warlock-2"
    [[ $(kube get pods --selector app=warlock-setup --output 'jsonpath={..limits.memory}') == \
        128Mi ]] || fail "a quota would not admit the setup pod"

    echo "chart: nor while the machine of a ready pod is dead"
    touch "$live/dead-0"
    await "the node is gone" eval '! is_node_ready 0'
    all_run second || fail "the pod on the dead machine is not ready"
    limit_range 256Mi
    begin third --set setup.resources.limits.memory=256Mi
    hold "replacing the pod warlock-0" warlock-0
    rm "$live/dead-0"
    finish "warlock-0 warlock-1 warlock-2"
    kube delete limitrange own

    echo "chart: nor while the disk of a ready pod is full"
    # The disk must stay full when its node restarts. A node would adapt its reserve to a smaller
    # volume, and a restart can free a little space.
    cat /dev/zero >"$live/volume-0/filler" 2>/dev/null || true
    admin exec SETRANGE page 8000000 x >/dev/null
    await "check --can-stop refuses" is_last_node_needed
    all_run third || fail "the pod with the full disk is not ready"
    begin fourth
    hold "replacing the pod warlock-0" warlock-0
    admin exec SET lock holder || give_up "the cluster takes no writes"
    rm "$live/volume-0/filler"
    admin exec DEL page >/dev/null
    finish "warlock-0 warlock-1 warlock-2"
}

check_lost_volumes() {
    local record
    echo "chart: pods that have lost their volumes found no second cluster"
    helm upgrade --install warlock config/helm --namespace live --wait >/dev/null
    await "there is a record" test -s "$live/founders"
    record=$(<"$live/founders")
    touch "$live"/down-{0,1,2}
    await "the nodes have stopped" eval '! pgrep --exact warlockd >/dev/null'
    rm --recursive "$live"/volume-*/data "$live"/down-*
    helm upgrade warlock config/helm --namespace live --set image=last >/dev/null
    await "the pods are replaced" has_setup_said "replacing the pod warlock-0"
    sleep 8
    [[ $(<"$live/founders") == "$record" && -z $(find "$live" -name membership) ]] ||
        fail "a second cluster was founded"
}
