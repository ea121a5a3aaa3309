{{/* The flags of warlockd, one on each line. The shell of the pod expands the variables. */}}
{{- define "warlock.ownFlags" -}}
{{- $name := include "warlock.name" . -}}
{{- $domain := .Values.clusterDomain -}}
{{- $service := printf "%s.$NAMESPACE" $name -}}
{{- $services := printf "%s,%s,%s.svc,%s.svc.%s" $name $service $service $service $domain -}}
--node_id $((${HOSTNAME##*-} + 1))
--cluster.start join
--cluster.token_file /var/lib/warlock/token
--peer.advertise $HOSTNAME.{{ $name }}-nodes:7379
--client.listen '[::]:6379'
--client.advertise $HOSTNAME.{{ $name }}-nodes.$NAMESPACE.svc.{{ $domain }}:6379
--peer.listen '[::]:7379'
--http.listen '[::]:9379'
{{- if not .Values.tls.secretName }}
--tls.names {{ $services }}{{ range .Values.tls.names }},{{ squote . }}{{ end }}
{{- end }}
--data_dir /var/lib/warlock/data
{{- if ne .Values.backend.kind "memory" }}
--backend.kind {{ .Values.backend.kind }}
{{- end }}
{{- with .Values.backend.memoryMax }}
--backend.memory_max {{ squote . }}
{{- end }}
{{- if .Values.security.secretName }}
--security.users_file /etc/warlock/security/users.acl
{{- end }}
{{- if .Values.tls.secretName }}
--tls.cert_file /etc/warlock/tls/tls.crt
--tls.key_file /etc/warlock/tls/tls.key
{{- if .Values.tls.trustsClients }}
--tls.ca_file /etc/warlock/tls/ca.crt
{{- end }}
{{- end }}
{{- if (.Values.etcd).enabled }}
--etcd.listen '[::]:2379'
{{- end }}
{{- if .Values.gateway.enabled }}
--gateway.listen '[::]:8379'
--gateway.hosts {{ $services }}{{ range .Values.gateway.hosts }},{{ squote . }}{{ end }}
{{- with .Values.gateway.origins }}
--gateway.origins {{ join "," . | squote }}
{{- end }}
{{- end }}
{{- end }}

{{/* The same with extraFlags, which replace a flag with the same name. */}}
{{- define "warlock.flags" -}}
{{- $replaced := list -}}
{{- $extra := list -}}
{{- range .Values.extraFlags -}}
{{- $replaced = append $replaced (first (splitList "=" .)) -}}
{{- $extra = append $extra (squote .) -}}
{{- end -}}
{{- $own := list -}}
{{- range splitList "\n" (include "warlock.ownFlags" .) -}}
{{- if not (has (first (splitList " " .)) $replaced) }}{{ $own = append $own . }}{{ end -}}
{{- end -}}
{{ concat $own $extra | join "\n" }}
{{- end }}
