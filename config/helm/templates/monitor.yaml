{{- if .Values.monitoring.podMonitor -}}
{{- $name := include "warlock.name" . -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  {{- include "warlock.metadata" (dict "root" . "labels" .Values.monitoring.labels) | nindent 2 }}
spec:
  selector:
    matchLabels: { app: {{ $name }} }
  podMetricsEndpoints:
    - port: http
      {{- with .Values.monitoring.loginSecretName }}
      basicAuth:
        username: { name: {{ . }}, key: username }
        password: { name: {{ . }}, key: password }
      {{- end }}
      {{- with .Values.monitoring.caSecretName }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}
        ca:
          secret: { name: {{ . }}, key: ca.crt }
      {{- end }}
{{- end }}
