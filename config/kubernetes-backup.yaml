# Generated from config/helm by scripts/stages/chart --write.
# See docs/operating/kubernetes.md.
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: warlock-backups
  # The backups outlast the release.
  annotations: { helm.sh/resource-policy: keep }
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 20Gi }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: warlock-backup
spec:
  schedule: "17 3 * * *"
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
              image: warlock:0.4.0
              command:
                - warlock-admin
                - --addr=warlock:6379
                - --credentials=/etc/warlock/backup/credentials
                - --timeout=60m
                - backup
                - /backups
                - --keep=14
              securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true }
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: login, mountPath: /etc/warlock/backup }
          volumes:
            - name: backups
              persistentVolumeClaim: { claimName: warlock-backups }
            - name: login
              secret:
                secretName: warlock-backup
                defaultMode: 288
