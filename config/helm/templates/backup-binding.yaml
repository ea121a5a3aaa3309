{{- if and .Values.backup.enabled (not .Values.backup.existingClaim) -}}
{{- $pod := include "warlock.backupPod" (dict "root" . "command" (list "test" "-w" "/backups")) -}}
# Many storage classes bind a claim only when a pod uses it, and helm --wait waits for that. This
# job uses the claim at once. It cannot be a hook, because those run before or after the wait.
apiVersion: batch/v1
kind: Job
metadata:
  # The pod of a Job cannot change, so another pod needs another name.
  name: {{ include "warlock.name" . }}-bind-{{ sha256sum $pod | trunc 8 }}
  {{- include "warlock.metadata" (dict "root" .) | nindent 2 }}
spec:
  backoffLimit: 2
  template: {{- $pod | nindent 4 }}
{{- end }}
