{{- $name := include "warlock.name" . -}}
{{- $metadata := include "warlock.metadata" (dict "root" .) -}}
{{- $pod := include "warlock.setupPod" . -}}
{{- $nodes := include (print .Template.BasePath "/statefulset.yaml") . -}}
# The Job records the founding here. While the record exists, the pods found no other cluster.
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
{{- $rolls := and (not .Values.updateStrategy) (contains "partition" (include "warlock.updateStrategy" .)) }}
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-founders], verbs: [get, update] }
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get{{ if $rolls }}, update{{ end }}] }
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  - apiGroups: [""]
    resources: [pods]
    resourceNames: {{ toJson $pods }}
    verbs: [delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    resourceNames: {{ toJson $pods }}
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-setup
  {{- $metadata | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-setup }
subjects: [{ kind: ServiceAccount, name: {{ $name }}-setup }]
---
# Founds the cluster once, and replaces outdated pods. It ends when all pods are ready. It cannot be
# a hook, because that would run only after helm --wait has waited for them.
apiVersion: batch/v1
kind: Job
metadata:
  # The pod of a Job cannot change, and each change of the nodes needs another run.
  name: {{ $name | trunc 48 | trimSuffix "-" }}-setup-{{ print $pod $nodes | sha256sum | trunc 8 }}
  {{- $metadata | nindent 2 }}
spec:
  # The next apply then runs it again.
  ttlSecondsAfterFinished: 60
  template: {{- $pod | nindent 4 }}
