{{- if gt (int .Values.replicas) 1 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "ferricstore.name" . | quote }}
  labels: {{- include "ferricstore.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "ferricstore.labels" . | nindent 6 }}
{{- end }}
