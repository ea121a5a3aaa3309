# shellcheck shell=bash
# Upgrades and rolls back a running cluster with each tool: helm3, helm, and kubectl apply with
# --server-side=true or false. The volumes have a cluster already.
# shellcheck disable=SC2154 # start_kubelet sets $live

# The release 0.5.0, whose StatefulSet has a rolling update.
readonly ROLLING_RELEASE=4dc6109c

helm3() { "$TARGET/tools/helm3/bin/helm" "$@"; }

# Prints the path of config/ in a release, or in the working tree for "now".
config_of() { # commit
    if [[ $1 == now ]]; then echo config && return; fi
    mkdir --parents "$live/$1"
    git archive "$1:config" | tar --extract --directory "$live/$1"
    echo "$live/$1"
}

edited() { # commit, image
    sed "s/image: warlock:.*/image: $2/" "$(config_of "$1")/kubernetes.yaml"
}

deploy() { # tool, commit, image
    case $1 in
        helm*) "$1" upgrade --install warlock "$(config_of "$2")/helm" --namespace live \
            --set "image=$3" --wait --wait-for-jobs ;;
        *) edited "$2" "$3" | kube apply "$1" --filename - ;;
    esac >/dev/null
    if [[ $1 == helm* && $2 == now ]]; then all_run "$3" || give_up "$1 has returned too early"; fi
}

roll_back() { # tool, commit, image, revision of Helm
    if [[ $1 == helm* ]]; then "$1" rollback warlock "$4" --namespace live && return; fi
    if [[ $2 != now ]]; then kube delete deployment warlock-setup; fi
    deploy "$1" "$2" "$3"
}

# Runs deploy or roll_back, which must replace one pod after the other.
rolls() { # function, tool, commit, image, further arguments...
    : >"$live/replaced"
    "$@"
    await "all pods run $4" all_run "$4"
    were_replaced "warlock-0 warlock-1 warlock-2" || give_up "$* has not gone node by node"
}

# The volumes stay.
remove_all() {
    kube delete statefulsets,deployments,jobs,pods,services,configmaps,secrets --all
    kube delete poddisruptionbudgets,roles,rolebindings --all
    kube delete serviceaccount warlock-setup --ignore-not-found
    await "the nodes have stopped" eval '! pgrep --exact warlockd'
} >/dev/null

check_tool() { # tool
    local managers
    echo "chart: $1 upgrades from the last release and rolls back, node by node"
    remove_all
    deploy "$1" "$RELEASE" released
    await "the release runs" all_run released
    kube wait jobs --all --for condition=Complete --timeout 3m
    # As their TTL does.
    kube delete jobs --all
    rolls deploy "$1" now new
    rolls deploy "$1" now newer
    rolls roll_back "$1" now new 2
    managers=$(kube get statefulset warlock --show-managed-fields --output json |
        jq --raw-output '.metadata.managedFields[] | select(.subresource | not).manager')
    [[ $managers == helm || $managers == kubectl ]] || fail "the fields belong to $managers"
    rolls roll_back "$1" "$RELEASE" released 1

    echo "chart: $1 upgrades from 0.5.0 once its nodes are stopped, and can restore its pods"
    remove_all
    deploy "$1" $ROLLING_RELEASE old
    await "0.5.0 runs" all_run old
    kube delete statefulset warlock --cascade=foreground
    deploy "$1" now new
    await "the cluster is back" all_run new
    roll_back "$1" $ROLLING_RELEASE old 1
    await "the pods have the old image" all_run old
}

check_taken_field() {
    echo "chart: Helm 4 upgrades and rolls back after the Job of 0.6.0 has taken the strategy"
    helm upgrade warlock "$(config_of "$RELEASE")/helm" --namespace live --set image=old >/dev/null
    kube patch statefulset warlock --type merge --field-manager job \
        --patch '{"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": null}}}'
    kube wait jobs --all --for condition=Complete --timeout 3m
    await "0.6.0 runs" all_run old
    rolls deploy helm now new
    helm rollback warlock --namespace live --force-conflicts
}

check_reapplying() { # tool
    echo "chart: the manifest applies again with $1, and then equals the objects"
    remove_all
    deploy "$1" now wrong
    await "the pods exist" kube get pod warlock-{0,1,2} &>/dev/null
    deploy "$1" now right
    kube rollout status deployment warlock-setup --timeout 3m
    all_run right || give_up "the rollout has ended too early"
    # The setup pod stays as it is.
    : >"$live/replaced"
    kube rollout restart statefulset warlock
    await "the pods restart" were_replaced "warlock-0 warlock-1 warlock-2"
    edited now right | kube diff "$1" --filename -
}
