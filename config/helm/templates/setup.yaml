{{- $name := include "warlock.name" . -}}
{{- $metadata := include "warlock.metadata" (dict "root" .) -}}
{{- $setup := .Values.setup | default dict -}}
# The setup pod records the founding here. While the record exists, the pods found no other cluster.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-founders
  {{- $metadata | nindent 2 }}
{{- if .Values.join }}
data: { join: "true" }
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-setup
  {{- $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-setup
  {{- $metadata | nindent 2 }}
{{- $pods := list }}
{{- range until 7 }}{{ $pods = append $pods (printf "%s-%d" $name .) }}{{ end }}
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-founders], verbs: [get, update] }
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get] }
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  {{- if not .Values.updateStrategy }}
  - apiGroups: [""]
    resources: [pods]
    resourceNames: {{ toJson $pods }}
    verbs: [delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    resourceNames: {{ toJson $pods }}
    verbs: [create]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-setup
  {{- $metadata | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-setup }
subjects: [{ kind: ServiceAccount, name: {{ $name }}-setup }]
---
{{- $nodes := include (print .Template.BasePath "/statefulset.yaml") . | sha256sum }}
{{- $annotations := merge (dict "checksum/nodes" $nodes) ($setup.podAnnotations | default dict) }}
{{- $account := dict "serviceAccountName" (print $name "-setup") "automountServiceAccountToken" true }}
{{- /*
A namespace that admits nodes without resources admits this pod without them. Otherwise it may have
a quota, which needs them, and a LimitRange, which may want limits that equal the requests.
*/}}
{{- $small := dict "cpu" "100m" "memory" "128Mi" }}
{{- $resources := $setup.resources | default (and .Values.resources (dict "requests" $small "limits" $small)) }}
# Founds the cluster once, and replaces outdated pods. A Job could neither be changed nor run again.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-setup
  {{- include "warlock.metadata" (dict "root" . "labels" $setup.labels "annotations" $setup.annotations) | nindent 2 }}
spec:
  replicas: 1
  strategy: { type: Recreate }
  # None: an upgrade takes as long as the nodes need.
  progressDeadlineSeconds: 2147483647
  selector:
    matchLabels: { app: {{ $name }}-setup }
  template:
    metadata:
      {{- include "warlock.metadata" (dict "root" . "isPod" true "app" (print $name "-setup") "labels" $setup.podLabels "annotations" $annotations) | nindent 6 }}
    spec:
      terminationGracePeriodSeconds: 1
      {{- merge $account (include "warlock.pod" . | fromYaml) | toYaml | nindent 6 }}
      {{- with (.Values.affinity).nodeAffinity }}
      affinity: { nodeAffinity: {{ toJson . }} }
      {{- end }}
      containers:
        - name: setup
          {{- $run := print "warlock-admin kubernetes " $name (ternary "" " --only-found" (empty .Values.updateStrategy)) }}
          command:
            - sh
            - -ec
            - |
              {{ $run }}
              touch /dev/shm/ready
              while sleep 5; do {{ $run }} >/dev/null; done
          {{- include "warlock.container" . | nindent 10 }}
          {{- with $resources }}
          resources: {{ toJson . }}
          {{- end }}
          # By the checksum, each change of the nodes starts this pod anew. It becomes ready when
          # all nodes are ready and up to date, so helm --wait waits for that.
          startupProbe:
            exec: { command: [test, -e, /dev/shm/ready] }
            periodSeconds: 2
            failureThreshold: 2147483647
