{{- if .Values.backup.enabled -}}
{{- $name := include "warlock.name" . -}}
{{- if not .Values.backup.existingClaim -}}
# The backups outlast the release.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-backups
  {{- include "warlock.metadata" (dict "root" . "annotations" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests: { storage: {{ .Values.backup.size }} }
---
{{ end -}}
{{- $command := list "warlock-admin" (printf "--addr=%s:6379" $name) -}}
{{- $command = concat $command (list "--credentials=/etc/warlock/backup/credentials" "--timeout=60m") -}}
{{- $command = concat $command (list "backup" "/backups" (printf "--keep=%d" (int (default 14 .Values.backup.keep)))) -}}
{{- $secret := .Values.backup.secretName | default (print $name "-backup") -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  {{- include "warlock.metadata" (dict "root" .) | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        {{- include "warlock.backupPod" (dict "root" . "command" $command "secret" $secret) | nindent 8 }}
{{- end }}
