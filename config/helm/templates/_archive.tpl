{{/*
The archiver beside each node. A pod is ready only while all its containers run, so this one has no
probes, starts without its Secrets, and restarts the archiver itself.
*/}}
{{- define "warlock.archiver" -}}
{{- $archive := .Values.archive -}}
{{- if eq (empty $archive.encryptTo) (empty $archive.plain) -}}
{{- fail "set either archive.encryptTo or archive.plain" -}}
{{- end -}}
name: archive
{{ include "warlock.container" . }}
env:
  - name: WARLOCK_ARCHIVE_STORE
    value: {{ required "set archive.store" $archive.store | quote }}
  {{- if $archive.plain }}
  - { name: WARLOCK_ARCHIVE_PLAIN, value: "true" }
  {{- else }}
  - { name: WARLOCK_ARCHIVE_ENCRYPT_TO, value: {{ quote $archive.encryptTo }} }
  {{- end }}
  - { name: WARLOCK_ARCHIVE_KEEP, value: {{ $archive.keep | default "7d" | quote }} }
  - { name: WARLOCK_ARCHIVE_INTERVAL, value: {{ $archive.interval | default "1s" | quote }} }
  {{- range $archive.extraEnv }}
  - {{ merge (include "warlock.strings" (list (pick . "value")) | fromYaml) . | toJson }}
  {{- end }}
{{- with $archive.secretName }}
envFrom: [{ secretRef: { name: {{ quote . }}, optional: true } }]
{{- end }}
command:
  - sh
  - -c
  - |
    trap 'kill $!; wait; exit 0' TERM
    while true; do
      warlock-archive run --addr {{ include "warlock.name" . }}:6379 \
        --credentials /etc/warlock/backup/credentials --data-dir /var/lib/warlock/data &
      wait $!
      sleep 5 &
      wait $!
    done
{{- with $archive.resources }}
resources: {{ toJson . }}
{{- end }}
volumeMounts:
  # The key of the built-in CA is in the node's keyring.
  - { name: data, mountPath: /var/lib/warlock, readOnly: true }
  - { name: archive-login, mountPath: /etc/warlock/backup }
  - { name: tmp, mountPath: /tmp }
  {{- range $archive.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
