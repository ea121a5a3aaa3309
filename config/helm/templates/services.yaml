# A DNS name for each node, even before it is ready: the cluster bootstraps only when all initial
# members have reached each other.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: {{ .Release.Name }} }
  ports:
    - { name: clients, port: 6379 }
    - { name: peers, port: 7379 }
---
# For clients: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  selector: { app: {{ .Release.Name }} }
  ports:
    - { name: clients, port: 6379 }
    {{- if .Values.gateway.enabled }}
    - { name: gateway, port: 8379 }
    {{- end }}
