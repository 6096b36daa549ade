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
    {{- if $index }}
    {{- include "ferricstore.storeLabel" $ | nindent 4 }}
  annotations: {{- include "ferricstore.keep" $ | nindent 4 }}
    {{- end }}
spec:
  # Not maxUnavailable, which would follow a StatefulSet that was scaled by mistake.
  minAvailable: {{ sub (int $.Values.replicas) 1 }}
  # A group that awaits `add-group`, or has no majority, would otherwise block every drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "ferricstore.groupLabels" (list $ $index) | nindent 6 }}
{{- end }}
{{- end }}
