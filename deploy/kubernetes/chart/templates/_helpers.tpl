{{- define "ferricstore.labels" -}}
app.kubernetes.io/name: ferricstore
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The ports for clients that are open, by their names. */}}
{{- define "ferricstore.ports" -}}
{{- range $name, $setting := dict "redis" "PORT" "tls" "TLS_PORT" "http" "HTTP_PORT" "https" "HTTPS_PORT" }}
{{- with int (get $.Values.settings $setting) }}
{{ $name }}: {{ . }}
{{- end }}
{{- end }}
{{- end }}

{{/* What follows a pod's name in its address. Kubernetes fills the namespace in, so the manifest fits any. */}}
{{- define "ferricstore.domain" -}}
{{ .Release.Name }}-nodes.$(POD_NAMESPACE).svc.{{ .Values.clusterDomain }}
{{- end }}
