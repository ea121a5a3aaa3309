# Generated from config/helm by scripts/stages/chart --write.
# See docs/operating/kubernetes.md.
---
# The backups outlast the release.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: warlock-backups
  labels:
    app.kubernetes.io/instance: warlock
    app.kubernetes.io/name: warlock
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 20Gi }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: warlock-backup
  labels:
    app.kubernetes.io/instance: warlock
    app.kubernetes.io/name: warlock
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          labels:
            app.kubernetes.io/instance: warlock
            app.kubernetes.io/name: warlock
        spec:
          restartPolicy: Never
          # Keep the variables of Services named warlock* apart from the WARLOCK_ settings.
          enableServiceLinks: false
          securityContext:
            fsGroup: 10001
            runAsGroup: 10001
            runAsNonRoot: true
            runAsUser: 10001
            seccompProfile:
              type: RuntimeDefault
          serviceAccountName: "default"
          containers:
            - name: backup
              command:
                - warlock-admin
                - --addr=warlock:6379
                - --credentials=/etc/warlock/backup/credentials
                - --timeout=60m
                - backup
                - /backups
                - --keep=14
              image: warlock:0.7.0
              securityContext:
                allowPrivilegeEscalation: false
                capabilities:
                  drop:
                  - ALL
                readOnlyRootFilesystem: true
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: login, mountPath: /etc/warlock/backup }
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: warlock-backups
            - name: login
              secret: { secretName: warlock-backup, defaultMode: 288 }
