# Generated from config/helm by scripts/stages/chart --write.
# See docs/operating/kubernetes.md.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: warlock
  labels:
    app.kubernetes.io/instance: warlock
    app.kubernetes.io/name: warlock
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: warlock }
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: warlock-setup
  labels:
    app.kubernetes.io/instance: warlock
    app.kubernetes.io/name: warlock
---
# The setup pod records the founding here. While the record exists, the pods found no other cluster.
apiVersion: v1
kind: ConfigMap
metadata:
  name: warlock-founders
  labels:
    app.kubernetes.io/instance: warlock
    app.kubernetes.io/name: warlock
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: warlock-setup
  labels:
    app.kubernetes.io/instance: warlock
    app.kubernetes.io/name: warlock
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: [warlock-founders], verbs: [get, update] }
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [warlock], verbs: [get] }
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  - apiGroups: [""]
    resources: [pods]
    resourceNames: ["warlock-0","warlock-1","warlock-2","warlock-3","warlock-4","warlock-5","warlock-6"]
    verbs: [delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    resourceNames: ["warlock-0","warlock-1","warlock-2","warlock-3","warlock-4","warlock-5","warlock-6"]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: warlock-setup
  labels:
    app.kubernetes.io/instance: warlock
    app.kubernetes.io/name: warlock
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: warlock-setup }
subjects: [{ kind: ServiceAccount, name: warlock-setup }]
---
# A DNS name for each node, even before it is ready: the cluster bootstraps only when all initial
# members have reached each other.
apiVersion: v1
kind: Service
metadata:
  name: warlock-nodes
  labels:
    app.kubernetes.io/instance: warlock
    app.kubernetes.io/name: warlock
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: warlock }
  ports:
    - { name: clients, port: 6379 }
    - { name: peers, port: 7379 }
---
# For clients: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: warlock
  labels:
    app.kubernetes.io/instance: warlock
    app.kubernetes.io/name: warlock
spec:
  selector: { app: warlock }
  ports:
    - { name: clients, port: 6379 }
---
# Founds the cluster once, and replaces outdated pods. A Job could neither be changed nor run again.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: warlock-setup
  labels:
    app.kubernetes.io/instance: warlock
    app.kubernetes.io/name: warlock
spec:
  replicas: 1
  strategy: { type: Recreate }
  # None: an upgrade takes as long as the nodes need.
  progressDeadlineSeconds: 2147483647
  selector:
    matchLabels: { app: warlock-setup }
  template:
    metadata:
      labels:
        app: warlock-setup
        app.kubernetes.io/instance: warlock
        app.kubernetes.io/name: warlock
      annotations:
        checksum/nodes: ed39c52015c42fb0db73372c066268c3e852f08529d7d4d70429e24918aa53a8
    spec:
      terminationGracePeriodSeconds: 1
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: warlock-setup
      containers:
        - name: setup
          command:
            - sh
            - -ec
            - |
              warlock-admin kubernetes warlock
              touch /dev/shm/ready
              while sleep 5; do warlock-admin kubernetes warlock >/dev/null; done
          image: warlock:0.7.0
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          # By the checksum, each change of the nodes starts this pod anew. It becomes ready when
          # all nodes are ready and up to date, so helm --wait waits for that.
          startupProbe:
            exec: { command: [test, -e, /dev/shm/ready] }
            periodSeconds: 2
            failureThreshold: 2147483647
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: warlock
  labels:
    app.kubernetes.io/instance: warlock
    app.kubernetes.io/name: warlock
spec:
  serviceName: warlock-nodes
  replicas: 3
  # Start all pods at once: no node becomes ready alone, at bootstrap or after a full stop.
  podManagementPolicy: Parallel
  # With that policy, a rolling update would go on while a pod is down. See the setup pod.
  updateStrategy: {"rollingUpdate":null,"type":"OnDelete"}
  selector:
    matchLabels: { app: warlock }
  template:
    metadata:
      labels:
        app: warlock
        app.kubernetes.io/instance: warlock
        app.kubernetes.io/name: warlock
    spec:
      terminationGracePeriodSeconds: 30
      # Keep the variables of Services named warlock* apart from the WARLOCK_ settings.
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: "default"
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app: warlock
            topologyKey: kubernetes.io/hostname
      containers:
        - name: warlockd
          image: warlock:0.7.0
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - { name: WARLOCK_CLUSTER_FOUNDERS_FILE, value: /etc/warlock/founders/founders }
          # Pod addresses change, pod names do not. warlock-0 is node 1. A pod with an empty volume
          # waits until it is listed as a founder, or until it is told to join. Peers share a
          # namespace and use short names. Clients may run in any namespace and get the full name.
          command:
            - sh
            - -c
            - >-
              exec warlockd
              --node_id $((${HOSTNAME##*-} + 1))
              --cluster.start join
              --cluster.token_file /var/lib/warlock/token
              --peer.advertise $HOSTNAME.warlock-nodes:7379
              --client.listen '[::]:6379'
              --client.advertise $HOSTNAME.warlock-nodes.$NAMESPACE.svc.cluster.local:6379
              --peer.listen '[::]:7379'
              --http.listen '[::]:9379'
              --tls.names warlock,warlock.$NAMESPACE,warlock.$NAMESPACE.svc,warlock.$NAMESPACE.svc.cluster.local
              --data_dir /var/lib/warlock/data
          ports:
            - { name: clients, containerPort: 6379 }
            - { name: peers, containerPort: 7379 }
            - { name: http, containerPort: 9379 }
          # /healthz answers while the node reads its disk; this covers the time before that.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            failureThreshold: 300
            periodSeconds: 2
          # An upgrade must not stop the next pod before all peers have found this one.
          readinessProbe:
            httpGet: { path: /readyz/peers, port: http }
            periodSeconds: 2
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            failureThreshold: 6
            periodSeconds: 10
          volumeMounts:
            - { name: data, mountPath: /var/lib/warlock }
            - { name: founders, mountPath: /etc/warlock/founders }
            # warlock-admin import buffers what its source sends here.
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: founders, configMap: { name: warlock-founders } }
        - { name: tmp, emptyDir: {} }
  # Kubernetes does not let these change, so they have none of the common labels.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
