# docs/operating/kubernetes.md explains these values. The objects are named after the release.

image: warlock:0.3.0
clusterDomain: cluster.local

# The number of pods. Set join to true before you change it in a running cluster.
size: 3
# Whether a pod with an empty volume waits to be joined, instead of founding a cluster.
join: false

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

monitoring:
  # Adds the prometheus.io annotations to the pods.
  annotations: false
  # Adds a PodMonitor, which needs the Prometheus operator.
  podMonitor: false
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
  # A Secret with a credentials file under the key credentials. The default is RELEASE-backup.
  secretName: ""

# Further flags of warlockd, such as --client.role=master. They replace those of the chart.
extraFlags: []
