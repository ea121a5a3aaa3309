{{- $secrets := list -}}
{{- range list "security" "tls" -}}
{{- if (get $.Values .).secretName }}{{ $secrets = append $secrets . }}{{ end -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ .Values.size }}
  # Start all pods at once: no node becomes ready alone, at bootstrap or after a full stop.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: {{ .Release.Name }} }
  template:
    metadata:
      labels: { app: {{ .Release.Name }} }
      {{- if .Values.monitoring.annotations }}
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "9379" }
      {{- end }}
    spec:
      # Keep the variables of Services named warlock* apart from the WARLOCK_ settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext: { runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001, runAsNonRoot: true }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: {{ .Release.Name }} }
      containers:
        - name: warlockd
          image: {{ .Values.image }}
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
              {{- include "warlock.flags" . | nindent 14 }}
          ports:
            - { name: clients, containerPort: 6379 }
            - { name: peers, containerPort: 7379 }
            - { name: http, containerPort: 9379 }
            {{- if .Values.gateway.enabled }}
            - { name: gateway, containerPort: 8379 }
            {{- end }}
          {{- with .Values.resources }}
          resources: {{ toJson . }}
          {{- end }}
          # /healthz answers while the node reads its disk; this covers the time before that.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 2
            failureThreshold: 300
          # A rolling update must not stop the next pod before all peers have found this one.
          readinessProbe:
            httpGet: { path: /readyz/peers, port: http }
            periodSeconds: 2
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            failureThreshold: 6
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true }
          volumeMounts:
            - { name: data, mountPath: /var/lib/warlock }
            # warlock-admin import buffers what its source sends here.
            - { name: tmp, mountPath: /tmp }
            {{- range $secrets }}
            - { name: {{ . }}, mountPath: /etc/warlock/{{ . }} }
            {{- end }}
      volumes:
        - { name: tmp, emptyDir: {} }
        {{- range $secrets }}
        - name: {{ . }}
          secret: { secretName: {{ (get $.Values .).secretName }}, defaultMode: 288 }
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.storage.size }} }
