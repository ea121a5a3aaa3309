# docs/operating/kubernetes.md explains these values.
image: warlock:0.7.0
# Always, IfNotPresent or Never. Empty for the default of Kubernetes.
imagePullPolicy: ""
# Names of Secrets, as NAME or {name: NAME}. Those of global.imagePullSecrets are added.
imagePullSecrets: []

# The objects are named RELEASE, or RELEASE-nameOverride, or fullnameOverride. Choose before the
# installation: another name is another cluster, with empty volumes.
nameOverride: ""
fullnameOverride: ""
# For all objects and pods, except the volumes of the nodes. The label app is reserved.
commonLabels: {}
commonAnnotations: {}
clusterDomain: cluster.local

# The number of pods. One that is added to a running cluster waits until you let it join.
size: 3

storage:
  size: 20Gi
  # Empty for the default class. Kubernetes does not let a running StatefulSet change either value.
  className: ""

backend:
  # memory, ordered or disk.
  kind: memory
  # Such as 4gb. Without it, the limit follows from the memory of the container.
  memoryMax: ""

resources: {}

security:
  # A Secret with the keys token and users.acl. A new cluster then requires TLS and a login from its
  # first moment. Without it, a new cluster is in protected mode.
  secretName: ""

tls:
  # A Secret of the type kubernetes.io/tls, in place of the built-in certificates.
  secretName: ""
  # Whether its key ca.crt signs the certificates of clients.
  trustsClients: false
  # Further names for the built-in certificates. Those of the Service are always there.
  names: []

gateway:
  # Serves the HTTP API and the console on port 8379 of the Service.
  enabled: false
  # Further host names of the gateway, and the origins of web pages that may use it.
  hosts: []
  origins: []

etcd:
  # Serves the etcd API on port 2379 of the Service.
  enabled: false

# The Service for clients.
service:
  # ClusterIP, NodePort or LoadBalancer.
  type: ClusterIP
  labels: {}
  annotations: {}
  # For NodePort and LoadBalancer. The keys of nodePorts are clients, etcd and gateway.
  nodePorts: {}
  externalTrafficPolicy: ""
  # For LoadBalancer.
  loadBalancerClass: ""
  loadBalancerSourceRanges: []

monitoring:
  # Adds the prometheus.io annotations to the pods.
  annotations: false
  # Adds a PodMonitor, which needs the Prometheus operator.
  podMonitor: false
  # The labels by which your Prometheus selects that PodMonitor.
  labels: {}
  # For http-auth: a Secret of the type kubernetes.io/basic-auth for that PodMonitor.
  loginSecretName: ""
  # For tls-http: a Secret with the key ca.crt for that PodMonitor.
  caSecretName: ""

backup:
  # Adds a CronJob that writes dated backups into a volume of its own.
  enabled: false
  schedule: "17 3 * * *"
  keep: 14
  size: 20Gi
  className: ""
  # A Secret with a credentials file under the key credentials. The default is NAME-backup.
  secretName: ""
  # A claim of your own, in place of size and className.
  existingClaim: ""
  resources: {}
  podLabels: {}
  podAnnotations: {}

archive:
  # Runs warlock-archive beside each node. It logs in with the Secret of backup.secretName.
  enabled: false
  # Such as s3://backups/warlock.
  store: ""
  # The public key that `warlock-archive keygen` prints. Set this or plain.
  encryptTo: ""
  plain: false
  # How far back a restore must reach, and how often new writes are stored.
  keep: 7d
  interval: 1s
  # A Secret with the variables of the store, such as AWS_ACCESS_KEY_ID. Empty for the pod's role.
  secretName: ""
  # Mark references to Secrets and ConfigMaps as optional: a missing one would stop the pod.
  extraEnv: []
  # Mounts of extraVolumes, such as a key file, or the folder of a file:/// store.
  extraVolumeMounts: []
  # A container that exceeds its memory limit is restarted, and its pod is not ready meanwhile.
  resources: {}

# The Deployment NAME-setup, which founds the cluster and replaces outdated pods.
setup:
  # By default none, or 100m and 128Mi as requests and limits if the nodes have resources.
  resources: {}
  labels: {}
  annotations: {}
  podLabels: {}
  podAnnotations: {}

# For all pods, including those of the setup and the backups.
nodeSelector: {}
tolerations: []
priorityClassName: ""
runtimeClassName: ""
schedulerName: ""
serviceAccount:
  create: false
  # Empty for the namespace's default account or, with create, for the name of the objects.
  name: ""
  annotations: {}
# false keeps the token out of the pods. Only the setup pod uses one, of its own account.
automountServiceAccountToken: true
# Each key replaces that key of the default, and "" removes it. The default is runAsUser,
# runAsGroup and fsGroup 10001, runAsNonRoot, and the seccompProfile RuntimeDefault.
podSecurityContext: {}
# The same for containers. The default drops all capabilities, allows no privilege escalation, and
# has a read-only root file system.
securityContext: {}

# For the pods of the nodes.
podLabels: {}
podAnnotations: {}
# Whether a machine of its own is required or preferred for each node.
antiAffinity: required
# Only a podAntiAffinity here replaces that rule. A nodeAffinity also applies to the backups.
affinity: {}
# A constraint without a labelSelector counts the nodes.
topologySpreadConstraints: []
terminationGracePeriodSeconds: 30
# Timings, such as timeoutSeconds and failureThreshold.
startupProbe: {}
readinessProbe: {}
livenessProbe: {}
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
initContainers: []
extraContainers: []

statefulSetAnnotations: {}
# By default the setup pod replaces outdated pods, while the cluster can spare them. With
# {type: OnDelete} you do that yourself. {type: RollingUpdate} goes on while a pod is down.
updateStrategy: {}
podDisruptionBudget:
  # Lets Kubernetes evict only one node at a time.
  enabled: true

# Further flags of warlockd, such as --client.role=standalone. They replace the chart's own.
extraFlags: []
