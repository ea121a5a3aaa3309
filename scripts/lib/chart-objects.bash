# shellcheck shell=bash
# Checks the objects that the Helm chart renders, without a server.

object() { helm template warlock config/helm --show-only "templates/$1.yaml" "${@:2}"; }

# Every pod passes Pod Security "restricted", and can be pulled and placed like the nodes.
check_pods() {
    local template pod needed values=backup.enabled=true,podSecurityContext.fsGroup=7
    values+=',imagePullSecrets={registry},nodeSelector.pool=1,tolerations[0].operator=Exists'
    for template in statefulset setup backup backup-binding; do
        pod=$(object $template --set "$values" | tr --squeeze-repeats ' \n' ' ')
        for needed in 'runAsNonRoot: true' 'seccompProfile: type: RuntimeDefault' 'drop: - ALL' \
            'allowPrivilegeEscalation: false' 'fsGroup: 7' 'name: registry' 'pool: "1"' Exists \
            serviceAccountName:; do
            [[ $pod == *"$needed"* ]] || fail "the pod of $template.yaml lacks $needed"
        done
    done
    ! object backup --set "$values,commonLabels.app=warlock" &>/dev/null ||
        fail "the Service can select the pod of a backup"
    [[ $(object backup-binding --set backup.enabled=true | grep -e -bind-) != \
        "$(object backup-binding --set backup.enabled=true,image=new | grep -e -bind-)" ]] ||
        fail "an upgrade changes the pod of an existing Job"
}

# The Service for clients has the ports on which the nodes listen.
check_ports() {
    local wanted values found
    while read -r wanted values; do
        found=$(object services --set "$values" | sed '1,/^# For clients/d' |
            grep --only-matching --perl-regexp 'port: \K\d+' | paste --serial --delimiters ,)
        [[ $found == "$wanted" ]] || fail "with $values, the Service has $found, not $wanted"
    done <<'END'
6379 size=3
6379,2379,8379 etcd.enabled=true,gateway.enabled=true
6379,2379 extraFlags={--etcd.listen=0.0.0.0:2379}
6379,12379 etcd.enabled=true,extraFlags={--etcd.listen,[::]:12379}
6379,2379 extraEnv[0].name=WARLOCK_ETCD_LISTEN,extraEnv[0].value=0.0.0.0:2379
6379,8080 extraFlags={--gateway.listen=0.0.0.0:8080}
6379 etcd.enabled=true,extraFlags={--etcd.listen=off}
6379 extraFlags={--etcd.listen=127.0.0.1:2379}
END
}

# Nothing that goes wrong with the archiver may end its container, or keep it from starting.
check_archiver() {
    local pod loop wrong values=archive.enabled=true,archive.store=s3://a/b,archive.secretName=s
    for wrong in archive.plain=false archive.plain=true,archive.{encryptTo=age1a,store=,keep=7}; do
        ! object statefulset --set "$values,$wrong" &>/dev/null || fail "$wrong is accepted"
    done
    pod=$(object statefulset --set "$values,archive.plain=true" | sed '1,/- name: archive$/d')
    [[ $pod != *Probe* && $pod == *"readOnly: true"* ]] ||
        fail "the archiver has a probe, or may write the node's data"
    [[ $(grep --count 'optional: true' <<<"$pod") == 2 ]] || fail "a Secret can stop the pod"
    loop=$(sed --quiet '/trap /,/done$/{s/warlock-archive/echo/;s/sleep 5/sleep 0.1/;p}' <<<"$pod")
    loop=$(timeout --preserve-status --foreground --kill-after=10 1 sh -c "$loop" 2>/dev/null) ||
        fail "the container of the archiver does not stop cleanly"
    [[ $loop == run*$'\n'run* ]] || fail "the archiver is not restarted"
}

# Labels stay out of the fields that an upgrade cannot change.
check_immutable() {
    local fields='/^  serviceName:/,/^  template:/p; /^  volumeClaimTemplates:/,/^---/p'
    local values=commonLabels.a=b,commonAnnotations.a=b,podLabels.c=d,global.storageClass=fast
    diff --unified <(object statefulset | sed --quiet "$fields") \
        <(object statefulset --set "$values" | sed --quiet "$fields") ||
        fail "a value changes an immutable field of the StatefulSet"
}

# As a subchart with a name of its own, the chart uses the name of the release only in a label.
check_subchart() { # directory for the parent
    local manifest values=warlock.enabled=true,warlock.fullnameOverride=locks
    values+=',warlock.backup.enabled=true,warlock.monitoring.podMonitor=true'
    values+=',warlock.monitoring.caSecretName=ca,global.imagePullSecrets={registry},global.other=1'
    mkdir --parents "$1/charts"
    cp --recursive config/helm "$1/charts/warlock"
    echo '{apiVersion: v2, name: parent, version: 1.0.0,
        dependencies: [{name: warlock, version: "*", condition: warlock.enabled}]}' >"$1/Chart.yaml"
    echo 'warlock: {podSecurityContext: {runAsUser: ""}}' >"$1/values.yaml"
    manifest=$(helm template shop "$1" --set "$values")
    [[ $manifest == *"name: registry"* ]] || fail "global.imagePullSecrets has no effect"
    [[ $manifest != *runAsUser* ]] || fail "a parent cannot remove runAsUser"
    ! grep --invert-match 'instance: shop$' <<<"$manifest" | grep shop ||
        fail "these lines ignore fullnameOverride"
}
