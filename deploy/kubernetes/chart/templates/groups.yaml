{{- /* Containers read this when they start, so adding groups need not restart the first one. */}}
{{- if gt (int (include "ferricstore.groups" .)) 1 }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ferricstore.name" . }}-groups
  labels: {{- include "ferricstore.labels" . | nindent 4 }}
    {{- include "ferricstore.storeLabel" . | nindent 4 }}
  annotations: {{- include "ferricstore.keep" . | nindent 4 }}
data:
  bootstrap: "off"
{{- end }}
