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
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app: warlock
            topologyKey: kubernetes.io/hostname
      containers:
        - name: warlockd
          image: warlock:0.6.0
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
          # Pod addresses change, pod names do not. warlock-0 is node 1. The list of initial members
          # is only used to bootstrap the cluster; further nodes join. Peers share a namespace and
          # use short names. Clients may run in any namespace and are given the full name.
          # A new cluster is protected: clients outside its pods must log in.
          command:
            - sh
            - -c
            - >-
              exec warlockd
              --node_id $((${HOSTNAME##*-} + 1))
              --cluster.initial_members 1=warlock-0.warlock-nodes:7379,2=warlock-1.warlock-nodes:7379,3=warlock-2.warlock-nodes:7379
              --client.listen '[::]:6379'
              --client.advertise $HOSTNAME.warlock-nodes.$NAMESPACE.svc.cluster.local:6379
              --peer.listen '[::]:7379'
              --http.listen '[::]:9379'
              --tls.names warlock,warlock.$NAMESPACE,warlock.$NAMESPACE.svc,warlock.$NAMESPACE.svc.cluster.local
              --security.protected on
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
          # A rolling update must not stop the next pod before all peers have found this one.
          readinessProbe:
            httpGet: { path: /readyz/peers, port: http }
            periodSeconds: 2
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            failureThreshold: 6
            periodSeconds: 10
          volumeMounts:
            - { name: data, mountPath: /var/lib/warlock }
            # warlock-admin import buffers what its source sends here.
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: tmp, emptyDir: {} }
  # Kubernetes does not let these change, so they have none of the common labels.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
