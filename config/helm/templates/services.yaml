{{- $name := include "warlock.name" . -}}
{{- $service := .Values.service | default dict -}}
{{- $type := $service.type | default "ClusterIP" -}}
{{- $ports := include "warlock.clientPorts" . | fromYaml -}}
# A DNS name for each node, even before it is ready: the cluster bootstraps only when all initial
# members have reached each other.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  {{- include "warlock.metadata" (dict "root" .) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: {{ $name }} }
  ports:
    - { name: clients, port: 6379 }
    - { name: peers, port: 7379 }
    {{- with $ports.etcd }}
    - { name: etcd, port: {{ . }} }
    {{- end }}
---
# For clients: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "warlock.metadata" (dict "root" . "labels" $service.labels "annotations" $service.annotations) | nindent 2 }}
spec:
  {{- if ne $type "ClusterIP" }}
  type: {{ $type }}
  {{- with $service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  {{- end }}
  {{- range $key := list "loadBalancerClass" "loadBalancerSourceRanges" }}
  {{- with and (eq $type "LoadBalancer") (get $service $key) }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  selector: { app: {{ $name }} }
  ports:
    {{- range $key, $port := $ports }}
    {{- $nodePort := and (ne $type "ClusterIP") (get ($service.nodePorts | default dict) $key) }}
    - { name: {{ $key }}, port: {{ $port }}{{ with $nodePort }}, nodePort: {{ . }}{{ end }} }
    {{- end }}
