{{/*
The name of the objects. As a dependency, the chart appends its own name or alias to the release's,
which the parent chart uses.
*/}}
{{- define "ferricstore.name" -}}
{{- $name := .Release.Name }}
{{- if .Values.fullnameOverride }}
{{- $name = toString .Values.fullnameOverride }}
{{- else if contains "/charts/" .Template.BasePath }}
{{- $name = printf "%s-%s" $name (.Chart.Name | lower | replace "_" "-") }}
{{- end }}
{{- /* Kubernetes appends 11 characters to it, in a label of at most 63. */}}
{{- if gt (len $name) 52 }}
{{- fail (printf "the name %s is longer than 52 characters: set fullnameOverride" $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{- define "ferricstore.labels" -}}
app.kubernetes.io/name: ferricstore
app.kubernetes.io/instance: {{ include "ferricstore.name" . | quote }}
{{- end }}

{{/* The number of groups. `--reuse-values` leaves it unset for a release of an earlier chart. */}}
{{- define "ferricstore.groups" -}}
{{- include "ferricstore.text" (list "groups" .Values.groups) | default "1" }}
{{- end }}

{{/* Selects the pods of all groups. */}}
{{- define "ferricstore.storeLabel" -}}
ferricstore/store: {{ include "ferricstore.name" . | quote }}
{{- end }}

{{/* Not empty while there are pods of release 0.1.0, which lack that label. */}}
{{- define "ferricstore.unlabelledPods" -}}
{{- range until (int .Values.replicas) }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" (include "ferricstore.name" $) .) }}
{{- if and $pod (not (dig "metadata" "labels" "ferricstore/store" "" $pod)) }}{{ . }}{{ end }}
{{- end }}
{{- end }}

{{/* Also with one group it selects all, because a rollback to this revision keeps later groups. */}}
{{- define "ferricstore.selector" -}}
{{- include (empty (include "ferricstore.unlabelledPods" .) | ternary "ferricstore.storeLabel" "ferricstore.labels") . }}
{{- end }}

{{/* For what later groups need. Helm and Argo CD then leave it when the manifest no longer has it. */}}
{{- define "ferricstore.keep" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false,Delete=false
{{- end }}

{{/* The name of a group's objects, given the root context and its index from 0. */}}
{{- define "ferricstore.groupName" -}}
{{- $name := include "ferricstore.name" (first .) }}
{{- if last . }}
{{- $name = printf "%s-g%d" $name (add1 (last .)) }}
{{- end }}
{{- if gt (len $name) 52 }}
{{- fail (printf "the name %s is longer than 52 characters: set fullnameOverride" $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{/* Selects the pods of one group, given the same. */}}
{{- define "ferricstore.groupLabels" -}}
app.kubernetes.io/name: ferricstore
app.kubernetes.io/instance: {{ include "ferricstore.groupName" . | quote }}
{{- end }}

{{/* Refuses a number of groups that would lose data or interrupt the Services. */}}
{{- define "ferricstore.checkGroups" -}}
{{- $groups := int (include "ferricstore.groups" .) }}
{{- if lt $groups 1 }}
{{- fail "groups must be a whole number of at least 1" }}
{{- end }}
{{- $name := include "ferricstore.name" . }}
{{- $next := printf "%s-g%d" $name (add1 $groups) }}
{{- $found := lookup "apps/v1" "StatefulSet" .Release.Namespace $next }}
{{- if eq $name (dig "spec" "template" "metadata" "labels" "ferricstore/store" "" $found) }}
{{- fail (printf "groups cannot be lowered, and the StatefulSet %s exists: count it in groups, or remove it as docs/operations/kubernetes.md says" $next) }}
{{- end }}
{{- if gt $groups 1 }}
{{- if eq (int .Values.replicas) 1 }}
{{- fail "several groups need 3 or 5 replicas, because a single server is not a cluster" }}
{{- end }}
{{- if include "ferricstore.unlabelledPods" . }}
{{- fail "upgrade with groups: 1 first, and raise it when all pods have been replaced" }}
{{- end }}
{{- end }}
{{- end }}

{{/* The ports for clients that are open, by their names. */}}
{{- define "ferricstore.ports" -}}
{{- range $name, $setting := dict "redis" "PORT" "tls" "TLS_PORT" "http" "HTTP_PORT" "https" "HTTPS_PORT" "redis-cluster" "REDIS_CLUSTER_PORT" "sentinel" "SENTINEL_PORT" }}
{{- with int (include "ferricstore.setting" (list $ $setting)) }}
{{ $name }}: {{ . }}
{{- end }}
{{- end }}
{{- $dataPort := include "ferricstore.setting" (list $ "SENTINEL_DATA_PORT") }}
{{- if or $dataPort (include "ferricstore.setting" (list $ "SENTINEL_PORT")) }}
sentinel-data: {{ int ($dataPort | default 6383) }}
{{- end }}
{{- end }}

{{/* Refuses values with which the pods would never be ready, or the Service would miss them. */}}
{{- define "ferricstore.checkAddresses" -}}
{{- $setting := dict }}
{{- range list "PORT" "TLS_PORT" "HTTP_PORT" "HTTPS_PORT" "HEALTH_PORT" "CLUSTER_PORT" "DATA_DIR" "BIND" "HEALTH_BIND" }}
{{- $_ := set $setting . (include "ferricstore.setting" (list $ .)) }}
{{- end }}
{{- if has ($setting.HEALTH_BIND | default $setting.BIND) (list "127.0.0.1" "localhost" "::1") }}
{{- fail "settings.HEALTH_BIND, which defaults to BIND, must not be loopback, because the probes use the pod's address" }}
{{- end }}
{{- if and (gt (int .Values.replicas) 1) (include "ferricstore.setting" (list $ "ANNOUNCE_HOST")) }}
{{- fail "settings.ANNOUNCE_HOST would be the same for all replicas: each announces its pod's name" }}
{{- end }}
{{- $options := dict "--port" "PORT" "--health-port" "HEALTH_PORT" "--cluster-port" "CLUSTER_PORT" "--data-dir" "DATA_DIR" }}
{{- $option := "" }}
{{- range .Values.args }}
{{- $word := include "ferricstore.text" (list "each of args" .) }}
{{- with get $options $option }}
{{- if ne $word (get $setting .) }}
{{- fail (printf "args must not change %s: set settings.%s, which the chart's objects follow" $option .) }}
{{- end }}
{{- end }}
{{- $option = $word }}
{{- end }}
{{- end }}

{{/* What follows a pod's name in its address. Kubernetes fills the namespace in, so the manifest fits any. */}}
{{- define "ferricstore.domain" -}}
{{ include "ferricstore.name" . }}-nodes.$(POD_NAMESPACE).svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* A setting's value, given the root context and its name. "" stands for the default. */}}
{{- define "ferricstore.setting" -}}
{{- $defaults := dict }}
{{- /* BEGIN GENERATED from the table in native/config */}}
{{- $_ := set $defaults "PORT" "6379" }}
{{- $_ := set $defaults "HEALTH_PORT" "6380" }}
{{- $_ := set $defaults "CLUSTER_PORT" "6381" }}
{{- $_ := set $defaults "DATA_DIR" "/data" }}
{{- /* END GENERATED */}}
{{- /* The chart's own defaults. */}}
{{- $_ := set $defaults "DISTRIBUTION" "off" }}
{{- /* Pods share the cores of a machine, and cannot see each other. */}}
{{- $_ := set $defaults "BIND_SCHEDULERS" "off" }}
{{- if gt (int (first .).Values.replicas) 1 }}
{{- $_ := set $defaults "CLUSTER_AUTO_REPLACE" "on" }}
{{- end }}
{{- $value := get (first .).Values.settings (last .) }}
{{- /* YAML reads 0660 as 432, which is a valid mode too. Those up to 0777 are ambiguous. */}}
{{- if and (eq (last .) "UNIX_SOCKET_PERM") (kindIs "float64" $value) (le (int $value) 511) }}
{{- fail "settings.UNIX_SOCKET_PERM must be quoted, as in \"0660\"" }}
{{- end }}
{{- include "ferricstore.text" (list (print "settings." (last .)) $value) | default (get $defaults (last .)) }}
{{- end }}

{{/*
A scalar as text, given its name and itself. Helm reads every number of a values file as a float,
and would print 1000000 as 1e+06. Null is empty.
*/}}
{{- define "ferricstore.text" -}}
{{- $value := index . 1 }}
{{- if or (kindIs "map" $value) (kindIs "slice" $value) }}
{{- fail (printf "%s must be a string, a number or a boolean" (first .)) }}
{{- else if kindIs "string" $value }}
{{- $value }}
{{- else if not (kindIs "invalid" $value) }}
{{- toJson $value }}
{{- end }}
{{- end }}

{{/* A map as JSON whose values are strings, given its name and itself. Null removes a key. */}}
{{- define "ferricstore.strings" -}}
{{- $strings := dict }}
{{- range $key, $value := index . 1 }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $strings $key (include "ferricstore.text" (list (print (first $) "." $key) $value)) }}
{{- end }}
{{- end }}
{{- toJson $strings }}
{{- end }}

{{/* Quotes a text for `env` or `args`, where Kubernetes would expand $(NAME) and turn $$ into $. */}}
{{- define "ferricstore.literal" -}}
{{- regexMatch "[$][$(]" . | ternary (replace "$" "$$" .) . | toJson }}
{{- end }}

{{- define "ferricstore.podSecurityContext" -}}
{{- $context := dict "seccompProfile" .Values.seccompProfile }}
{{- range $key, $value := .Values.podSecurityContext }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $context $key $value }}
{{- end }}
{{- end }}
{{- /* OpenShift assigns a group from the namespace's range, and rejects the image's. */}}
{{- if and (.Capabilities.APIVersions.Has "security.openshift.io/v1") (eq (int $context.fsGroup) 10001) }}
{{- $_ := unset $context "fsGroup" }}
{{- end }}
{{- toYaml $context }}
{{- end }}
