# shellcheck shell=bash
# Checks the Helm chart against a real kube-apiserver.

# Runs in a network namespace of its own, whose processes end with it.
start_server() { # directory for the state
    ip link set lo up
    openssl genrsa -out "$1/key" 2048 2>/dev/null
    echo 'secret,admin,admin,system:masters' >"$1/tokens"
    etcd --data-dir "$1/etcd" >"$1/etcd.log" 2>&1 &
    kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir "$1" --bind-address 127.0.0.1 \
        --advertise-address 192.0.2.1 --service-cluster-ip-range 10.0.0.0/24 \
        --authorization-mode RBAC --token-auth-file "$1/tokens" \
        --service-account-issuer https://kubernetes.invalid \
        --service-account-key-file "$1/key" --service-account-signing-key-file "$1/key" \
        >"$1/server.log" 2>&1 &
    export KUBECONFIG=$1/config KUBECACHEDIR=$1/cache
    kubectl config set-cluster own --server https://127.0.0.1:6443 --insecure-skip-tls-verify
    kubectl config set-credentials admin --token secret
    kubectl config set-context own --cluster own --user admin
    kubectl config use-context own
    timeout 300 bash -c 'until kubectl get namespace default 2>/dev/null; do sleep 1; done' ||
        { tail "$1"/*.log && exit 1; }
}

# The manifests and the chart apply over those of a release.
check_upgrades() { # commit of the release, empty directory, values...
    git show "$1:config/kubernetes.yaml" | kubectl apply --filename -
    kubectl apply --validate=strict --filename config/kubernetes.yaml \
        --filename config/kubernetes-backup.yaml
    helm upgrade --install warlock config/helm --take-ownership --force-conflicts
    git archive "$1:config/helm" | tar --extract --directory "$2"
    helm install locks "$2" --namespace other --create-namespace "${@:3}"
    helm upgrade locks config/helm --namespace other --reuse-values
    helm upgrade locks config/helm --namespace other --reuse-values --set join=true,size=6 \
        --set image=newer,commonLabels.team=a,podLabels.tier=1,etcd.enabled=true
}

# The server warns about each pod template that the level "restricted" would refuse.
check_admission() { # values...
    kubectl create namespace restricted
    kubectl label namespace restricted pod-security.kubernetes.io/{enforce,warn}=restricted
    helm template locks config/helm "$@" |
        kubectl apply --namespace restricted --validate=strict --warnings-as-errors --filename -
}
