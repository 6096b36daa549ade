{{- if .Values.networkPolicy }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "ferricstore.name" . | quote }}
  labels: {{- include "ferricstore.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "ferricstore.selector" . | nindent 6 }}
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "ferricstore.selector" . | nindent 14 }}
    - ports:
        - port: {{ include "ferricstore.setting" (list $ "HEALTH_PORT") }}
        {{- range include "ferricstore.ports" . | fromYaml }}
        - port: {{ . }}
        {{- end }}
{{- end }}
