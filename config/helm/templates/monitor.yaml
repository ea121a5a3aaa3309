{{- if .Values.monitoring.podMonitor -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
spec:
  selector:
    matchLabels: { app: {{ .Release.Name }} }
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
        serverName: {{ $.Release.Name }}
        ca:
          secret: { name: {{ . }}, key: ca.crt }
      {{- end }}
{{- end }}
