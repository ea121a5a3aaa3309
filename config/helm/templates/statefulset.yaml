{{- $name := include "warlock.name" . -}}
{{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "9379" -}}
{{- $archives := (.Values.archive).enabled -}}
{{- $first := and $archives (dict "kubectl.kubernetes.io/default-container" "warlockd") | default dict -}}
{{- $annotations := list $first (and .Values.monitoring.annotations $scrape | default dict) .Values.podAnnotations -}}
{{- $annotations = include "warlock.strings" $annotations | fromYaml -}}
{{- $secrets := list -}}
{{- range list "security" "tls" -}}
{{- if (get $.Values .).secretName }}{{ $secrets = append $secrets . }}{{ end -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "warlock.metadata" (dict "root" . "annotations" .Values.statefulSetAnnotations) | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.size }}
  # Start all pods at once: no node becomes ready alone, at bootstrap or after a full stop.
  podManagementPolicy: Parallel
  # With that policy, a rolling update would go on while a pod is down. See the setup pod.
  updateStrategy: {{ .Values.updateStrategy | default (dict "type" "OnDelete" "rollingUpdate" nil) | toJson }}
  selector:
    matchLabels: { app: {{ $name }} }
  template:
    metadata:
      {{- include "warlock.metadata" (dict "root" . "isPod" true "app" $name "labels" .Values.podLabels "annotations" $annotations) | nindent 6 }}
    spec:
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default 30 }}
      {{- include "warlock.pod" . | nindent 6 }}
      {{- include "warlock.placement" . | nindent 6 }}
      {{- with .Values.initContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: warlockd
          {{- include "warlock.container" . | nindent 10 }}
          env:
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - { name: WARLOCK_CLUSTER_FOUNDERS_FILE, value: /etc/warlock/founders/founders }
            {{- range .Values.extraEnv }}
            - {{ merge (include "warlock.strings" (list (pick . "value")) | fromYaml) . | toJson }}
            {{- end }}
          {{- with .Values.extraEnvFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          # Pod addresses change, pod names do not. warlock-0 is node 1. A pod with an empty volume
          # waits until it is listed as a founder, or until it is told to join. Peers share a
          # namespace and use short names. Clients may run in any namespace and get the full name.
          command:
            - sh
            - -c
            - >-
              {{- if .Values.security.secretName }}
              test -s /var/lib/warlock/token ||
              install -m 600 /etc/warlock/security/token /var/lib/warlock/token;
              {{- end }}
              exec warlockd
              {{- include "warlock.flags" . | nindent 14 }}
          ports:
            {{- range $key, $port := include "warlock.clientPorts" . | fromYaml }}
            - { name: {{ $key }}, containerPort: {{ $port }} }
            {{- end }}
            - { name: peers, containerPort: 7379 }
            - { name: http, containerPort: 9379 }
          {{- with .Values.resources }}
          resources: {{ toJson . }}
          {{- end }}
          # /healthz answers while the node reads its disk; this covers the time before that.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            {{- include "warlock.override" (list (dict "periodSeconds" 2 "failureThreshold" 300) .Values.startupProbe) | nindent 12 }}
          # An upgrade must not stop the next pod before all peers have found this one.
          readinessProbe:
            httpGet: { path: /readyz/peers, port: http }
            {{- include "warlock.override" (list (dict "periodSeconds" 2) .Values.readinessProbe) | nindent 12 }}
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            {{- include "warlock.override" (list (dict "periodSeconds" 10 "failureThreshold" 6) .Values.livenessProbe) | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/warlock }
            - { name: founders, mountPath: /etc/warlock/founders }
            # warlock-admin import buffers what its source sends here.
            - { name: tmp, mountPath: /tmp }
            {{- range $secrets }}
            - { name: {{ . }}, mountPath: /etc/warlock/{{ . }} }
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- if $archives }}
        - {{ include "warlock.archiver" . | indent 10 | trim }}
        {{- end }}
        {{- with .Values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - { name: founders, configMap: { name: {{ $name }}-founders } }
        - { name: tmp, emptyDir: {} }
        {{- range $secrets }}
        - name: {{ . }}
          secret: { secretName: {{ (get $.Values .).secretName }}, defaultMode: 288 }
        {{- end }}
        {{- if $archives }}
        - name: archive-login
          secret:
            secretName: {{ .Values.backup.secretName | default (print $name "-backup") }}
            defaultMode: 288
            optional: true
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  # Kubernetes does not let these change, so they have none of the common labels.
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
