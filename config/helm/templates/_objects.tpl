{{/*
helm upgrade --reuse-values takes the defaults of the installed chart, not those of values.yaml. So
every value that is newer than 0.3.0 may be absent, and the templates know its default.
*/}}

{{/* The name of the StatefulSet and the Service, and the prefix of the other objects. */}}
{{- define "warlock.name" -}}
{{- .Values.fullnameOverride | default (list .Release.Name .Values.nameOverride | compact | join "-") -}}
{{- end }}

{{/* Merges a list of maps into one with string values, as labels need. Later maps win. */}}
{{- define "warlock.strings" -}}
{{- $all := dict -}}
{{- range . -}}
{{- range $key, $value := . -}}
{{- if not (kindIs "invalid" $value) -}}
{{- $_ := set $all $key (ternary $value (toJson $value) (kindIs "string" $value)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toYaml $all -}}
{{- end }}

{{/*
Takes a map of defaults and a map that replaces some of its keys. null removes a key. So does "",
because Helm 4 does not pass null from the values of a parent chart.
*/}}
{{- define "warlock.override" -}}
{{- $all := first . -}}
{{- range $key, $value := last . -}}
{{- $_ := set $all $key $value -}}
{{- if has (toJson $value) (list "null" `""`) }}{{ $_ := unset $all $key }}{{ end -}}
{{- end -}}
{{- toYaml $all -}}
{{- end }}

{{/*
The labels and annotations of an object or a pod. Takes root, and optionally labels, annotations,
isPod and app. The label app selects the pods of a workload, which cannot change its selector.
*/}}
{{- define "warlock.metadata" -}}
{{- $values := .root.Values -}}
{{- $standard := dict "app.kubernetes.io/name" "warlock" "app.kubernetes.io/instance" .root.Release.Name -}}
{{- $labels := include "warlock.strings" (list $standard $values.commonLabels .labels) | fromYaml -}}
{{- if and .isPod (hasKey $labels "app") -}}
{{- fail "the label app selects the nodes: use another key in podLabels and commonLabels" -}}
{{- end -}}
{{- with .app }}{{ $_ := set $labels "app" . }}{{ end -}}
labels: {{- toYaml $labels | nindent 2 }}
{{- with include "warlock.strings" (list $values.commonAnnotations .annotations) | fromYaml }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
