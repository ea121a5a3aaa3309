{{/* What all pods have in common. The default security contexts pass Pod Security "restricted". */}}
{{- define "warlock.pod" -}}
{{- $values := .Values -}}
{{- $context := dict "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001 "runAsNonRoot" true -}}
{{- $_ := set $context "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- $secrets := list -}}
{{- range concat ($values.imagePullSecrets | default list) (($values.global).imagePullSecrets | default list) -}}
{{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) -}}
{{- end -}}
# Keep the variables of Services named warlock* apart from the WARLOCK_ settings.
enableServiceLinks: false
securityContext:
  {{- include "warlock.override" (list $context $values.podSecurityContext) | nindent 2 }}
{{- with $secrets }}
imagePullSecrets: {{- toYaml (uniq .) | nindent 2 }}
{{- end }}
{{- /* The server would restore a removed name from the deprecated field serviceAccount. */}}
serviceAccountName: {{ include "warlock.serviceAccount" . | default "default" | quote }}
{{- if eq (toString $values.automountServiceAccountToken) "false" }}
automountServiceAccountToken: false
{{- end }}
{{- with $values.nodeSelector }}
nodeSelector: {{- include "warlock.strings" (list .) | nindent 2 }}
{{- end }}
{{- range $key := list "tolerations" "priorityClassName" "runtimeClassName" "schedulerName" }}
{{- with get $values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* What all containers of the image have in common. */}}
{{- define "warlock.container" -}}
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true -}}
{{- $_ := set $context "capabilities" (dict "drop" (list "ALL")) -}}
image: {{ .Values.image }}
{{- with .Values.imagePullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
securityContext:
  {{- include "warlock.override" (list $context .Values.securityContext) | nindent 2 }}
{{- end }}

{{- define "warlock.serviceAccount" -}}
{{- with .Values.serviceAccount -}}
{{- .name | default (ternary (include "warlock.name" $) "" (not (empty .create))) -}}
{{- end -}}
{{- end }}

{{/* Where the nodes run. Each kind of affinity in the values replaces only that kind. */}}
{{- define "warlock.placement" -}}
{{- $nodes := dict "matchLabels" (dict "app" (include "warlock.name" .)) -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $nodes -}}
{{- $required := dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) -}}
{{- $weighted := dict "weight" 100 "podAffinityTerm" $term -}}
{{- $preferred := dict "preferredDuringSchedulingIgnoredDuringExecution" (list $weighted) -}}
{{- $apart := ternary $preferred $required (eq (toString .Values.antiAffinity) "preferred") -}}
affinity:
  {{- include "warlock.override" (list (dict "podAntiAffinity" $apart) .Values.affinity) | nindent 2 }}
{{- with .Values.topologySpreadConstraints }}
topologySpreadConstraints:
  {{- range . }}
  - {{ include "warlock.override" (list (dict "labelSelector" $nodes) .) | fromYaml | toJson }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
The pod of a job that mounts the volume of the backups. Takes root, command, and optionally the
secret with the credentials.
*/}}
{{- define "warlock.backupPod" -}}
{{- $values := .root.Values -}}
{{- $backup := $values.backup -}}
metadata:
  {{- include "warlock.metadata" (dict "root" .root "isPod" true "labels" $backup.podLabels "annotations" $backup.podAnnotations) | nindent 2 }}
spec:
  restartPolicy: Never
  {{- include "warlock.pod" .root | nindent 2 }}
  {{- with ($values.affinity).nodeAffinity }}
  affinity: { nodeAffinity: {{ toJson . }} }
  {{- end }}
  containers:
    - name: backup
      command: {{- toYaml .command | nindent 8 }}
      {{- include "warlock.container" .root | nindent 6 }}
      {{- with $backup.resources }}
      resources: {{ toJson . }}
      {{- end }}
      volumeMounts:
        - { name: backups, mountPath: /backups }
        {{- if .secret }}
        - { name: login, mountPath: /etc/warlock/backup }
        {{- end }}
  volumes:
    - name: backups
      persistentVolumeClaim:
        claimName: {{ $backup.existingClaim | default (print (include "warlock.name" .root) "-backups") }}
    {{- with .secret }}
    - name: login
      secret: { secretName: {{ . }}, defaultMode: 288 }
    {{- end }}
{{- end }}
