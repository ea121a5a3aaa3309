{{- if ne (toString (.Values.podDisruptionBudget).enabled) "false" -}}
{{- $name := include "warlock.name" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "warlock.metadata" (dict "root" .) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: {{ $name }} }
{{- end }}
