#!/usr/bin/env bash
# Plays config/kubernetes.yaml, and then a secured variant of the Helm chart, without Kubernetes.
# The pods are founded, backed up, archived, moved to new addresses and joined. Needs root.
set -o errexit -o nounset -o pipefail
case " $* " in *" --help "* | *" -h "*) exec sed --quiet '2,/^set/s/^# \?//p' "$0" ;; esac
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# shellcheck source=scripts/lib/build.bash
source scripts/lib/build.bash
optimised_cargo build --quiet --locked "${PROGRAMS[@]}" --package=warlock-archive
# shellcheck source=scripts/lib/pods.bash
source scripts/lib/pods.bash
prepare "$(realpath "$OPTIMISED_PROGRAMS")"
readonly VOLUME=/var/lib/warlock
readonly ADMIN="warlock-admin --timeout 60s --credentials /etc/warlock/backup/credentials"

# Runs warlock-admin as the administrator, from the pod that is no member at first.
admin() { inside 3 "$ADMIN $*"; }

echo "pods: founding"
apply <config/kubernetes.yaml
renew_pods
for pod in 0 1 2; do start "$pod"; done
found 0 1 2
await_ready 0 1 2
echo "pods: a client is denied until it has a user"
status=0
inside 3 'warlock-admin --addr warlock exec SET lock stranger' || status=$?
((status == 13))
inside 0 "warlock-admin secure init --out $VOLUME/credentials"
install --mode=644 "$place/volume-0/credentials" "$place/secrets/backup"
echo "pods: the certificates have the names of the Service"
admin --addr warlock.locks.svc exec SET lock holder NX PX 3600000
[[ $(admin --addr warlock --json status) == *"warlock-0.warlock-nodes.$DOMAIN:6379"* ]]
echo "pods: the CronJob writes a backup"
job=$(sed --quiet '/ command:/,/securityContext/s/^ *- //p' config/kubernetes-backup.yaml | xargs)
inside 3 "${job/ \/backups/ $VOLUME}; warlock-admin verify $VOLUME/*.backup"
echo "pods: the archiver has the rights of a backup, and finds the key of the CA"
inside 0 "$ADMIN --addr warlock user add backup --prefix none: --out $VOLUME/backup.credentials"
rights=$(sed --quiet 's/\\|/|/g; s/^| .warlock-admin backup.*\(%R.*\). |$/\1/p' \
    docs/operating/users.md)
admin --addr warlock exec ACL SETUSER backup resetkeys -@all "'${rights// /\' \'}'"
key=$(inside 0 "warlock-archive keygen $VOLUME/archive.key" | grep --only-matching 'age1[a-z0-9]*')
sidecar=$(scripts/stages/chart --render --set archive.enabled=true,archive.store=file:///a \
    --set "archive.encryptTo=$key" | sed --quiet '/ trap /,/done$/p')
become 0 "export WARLOCK_ARCHIVE_STORE=file://$VOLUME/archive WARLOCK_ARCHIVE_ENCRYPT_TO=$key
    set +e; ${sidecar/\/etc\/warlock\/backup\//$VOLUME/backup.}" >"$place/log-archive" 2>&1 &
nodes[4]=$!
get="warlock-archive get file://$VOLUME/archive --key $VOLUME/archive.key --overwrite"
inside 0 "timeout 60 sh -c 'until $get --ca-key-out $VOLUME/ca.key $VOLUME/got; do sleep 1; done'"
stop 4
echo "pods: all of them move"
for pod in 0 1 2; do stop "$pod"; done
for pod in 0 1 2; do address "$pod" "2$pod" && start "$pod"; done
await_ready 0 1 2
echo "pods: a rolling update"
for pod in 2 1 0; do
    stop "$pod"
    address "$pod" "3$pod"
    [[ $(admin --addr "warlock-$(((pod + 1) % 3)).warlock-nodes.$DOMAIN" exec GET lock) == holder ]]
    start "$pod"
    await_ready "$pod"
done
for pod in 0 1 2; do stop "$pod"; done

echo "pods: the chart with users, the disk backend and the gateway"
values=security.secretName=users,backend.kind=disk,gateway.enabled=true
apply < <(scripts/stages/chart --render --set "$values")
renew_pods
head --bytes 32 /dev/urandom | base64 >"$place/secrets/security/token"
echo 'user admin on >swordfish ~* &* +@all' >"$place/secrets/security/users.acl"
for pod in 0 1 2; do start "$pod"; done
found 0 1 2
await_ready 0 1 2
until [[ -s $place/volume-0/data/ca.pem ]]; do sleep 0.1; done
install --mode=644 "$place/volume-0/data/ca.pem" "$place/secrets"
printf 'user = admin\npassword = swordfish\n[ca]\n%s\n' "$(cat "$place/secrets/ca.pem")" \
    >"$place/secrets/backup/credentials"
inside 3 "curl --silent --show-error --fail --noproxy '*' --cacert /etc/warlock/ca.pem \
    --user admin:swordfish --request PUT --data holder https://warlock:8379/v1/keys/lock"
echo "pods: a fourth pod joins"
apply < <(scripts/stages/chart --render --set "$values,size=4")
for pod in 2 1 0; do stop "$pod" && start "$pod" && await_ready "$pod"; done
start 3
# As with kubectl exec, the container has started: otherwise its command could replace the token.
await_page /healthz 3 >/dev/null
admin --addr warlock token create ">$VOLUME/token"
inside 3 'warlock-admin --timeout 60s join warlock-0.warlock-nodes:7379'
await_ready 3
[[ $(admin exec GET lock) == holder ]]
echo "pods: the lock was there all the time"
