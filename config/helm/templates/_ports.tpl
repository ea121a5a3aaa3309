{{/*
The port on which other pods reach the optional listener "etcd" or "gateway", or nothing. Takes root
and name. As in warlockd, the last flag wins, and any flag wins over a variable.
*/}}
{{- define "warlock.port" -}}
{{- $flag := printf "--%s.listen" .name -}}
{{- $address := "" -}}
{{- range .root.Values.extraEnv -}}
{{- if eq .name (printf "WARLOCK_%s_LISTEN" (upper $.name)) }}{{ $address = toString .value }}{{ end -}}
{{- end -}}
{{- $flags := include "warlock.flags" .root | replace "'" "" | replace "\n" " " -}}
{{- range regexFindAll (printf "%s[= ]\\S*" (regexQuoteMeta $flag)) $flags -1 -}}
{{- $address = substr (add1 (len $flag) | int) -1 . -}}
{{- end -}}
{{- if not (regexMatch "^(127\\.|localhost:|\\[::1\\])" $address) -}}
{{- regexFind ":[1-9][0-9]*$" $address | trimPrefix ":" -}}
{{- end -}}
{{- end }}

{{/* The ports for clients, by name. */}}
{{- define "warlock.clientPorts" -}}
clients: 6379
{{- range $name := list "etcd" "gateway" }}
{{- with include "warlock.port" (dict "root" $ "name" $name) }}
{{ $name }}: {{ . }}
{{- end }}
{{- end }}
{{- end }}
