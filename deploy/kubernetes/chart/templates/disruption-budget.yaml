{{- if gt (int .Values.replicas) 1 }}
{{- range $index := until (int (include "ferricstore.groups" .)) }}
{{- if $index }}
---
{{- end }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "ferricstore.groupName" (list $ $index) | quote }}
  labels: {{- include "ferricstore.groupLabels" (list $ $index) | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "ferricstore.groupLabels" (list $ $index) | nindent 6 }}
{{- end }}
{{- end }}
