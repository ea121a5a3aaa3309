{{- if .Values.backup.enabled -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .Release.Name }}-backups
  # The backups outlast the release.
  annotations: { helm.sh/resource-policy: keep }
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests: { storage: {{ .Values.backup.size }} }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name }}-backup
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          securityContext: { runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001 }
          containers:
            - name: backup
              image: {{ .Values.image }}
              command:
                - warlock-admin
                - --addr={{ .Release.Name }}:6379
                - --credentials=/etc/warlock/backup/credentials
                - --timeout=60m
                - backup
                - /backups
                - --keep={{ .Values.backup.keep }}
              securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true }
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: login, mountPath: /etc/warlock/backup }
          volumes:
            - name: backups
              persistentVolumeClaim: { claimName: {{ .Release.Name }}-backups }
            - name: login
              secret:
                secretName: {{ .Values.backup.secretName | default (print .Release.Name "-backup") }}
                defaultMode: 288
{{- end }}
