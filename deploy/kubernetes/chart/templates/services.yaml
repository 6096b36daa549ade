# For clients. Every node serves them; a follower forwards their commands to the leader.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ferricstore.name" . | quote }}
  labels: {{- include "ferricstore.labels" . | nindent 4 }}
spec:
  type: {{ .Values.serviceType }}
  selector: {{- include "ferricstore.selector" . | nindent 4 }}
  ports:
    {{- range $name, $port := include "ferricstore.ports" . | fromYaml }}
    - { name: {{ $name }}, port: {{ $port }} }
    {{- end }}
---
# Names for the nodes. None is ready before it has found the others.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ferricstore.name" . }}-nodes
  labels: {{- include "ferricstore.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "ferricstore.selector" . | nindent 4 }}
  ports:
    - { name: health, port: {{ include "ferricstore.setting" (list $ "HEALTH_PORT") }} }
    - { name: cluster, port: {{ include "ferricstore.setting" (list $ "CLUSTER_PORT") }} }
