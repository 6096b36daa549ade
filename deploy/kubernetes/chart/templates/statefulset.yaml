{{- $replicas := int .Values.replicas }}
{{- $name := include "ferricstore.name" . }}
{{- $tag := include "ferricstore.text" (list "image.tag" .Values.image.tag) | default .Chart.AppVersion }}
{{- if not (has $replicas (list 1 3 5)) }}
{{- fail "replicas must be 1, 3 or 5" }}
{{- end }}
{{- if and (kindIs "float64" .Values.image.tag) (contains "." $tag) }}
{{- fail "image.tag must be quoted, because YAML reads 1.10 as 1.1" }}
{{- end }}
{{- if not (int (include "ferricstore.setting" (list . "HEALTH_PORT"))) }}
{{- fail "settings.HEALTH_PORT must be a port, because the probes use it" }}
{{- end }}
{{- /* `--reuse-values` leaves it unset for a release of an earlier chart. */}}
{{- $zoneSpread := include "ferricstore.text" (list "zoneSpread" .Values.zoneSpread) | default "preferred" }}
{{- if not (has $zoneSpread (list "preferred" "required" "none")) }}
{{- fail "zoneSpread must be preferred, required or none" }}
{{- end }}
{{- include "ferricstore.checkAddresses" . }}
{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- /* Earlier versions used the release's name as a dependency too. A new name would get empty volumes. */}}
{{- if and .Release.IsUpgrade (not $current) (not .Values.fullnameOverride) }}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "metadata" "annotations" "ferricstore/nodes" "" }}
{{- fail (printf "the StatefulSet %s exists: set fullnameOverride to %s to keep its data, or to %s for a new store" .Release.Name .Release.Name $name) }}
{{- end }}
{{- end }}
{{- /* As a dependency, the chart cannot tell a new name from a further store. */}}
{{- if and .Release.IsUpgrade (not $current) (not (contains "/charts/" .Template.BasePath)) }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $owner := dig "metadata" "annotations" "meta.helm.sh/release-name" "" . }}
{{- $store := dig "spec" "template" "metadata" "labels" "ferricstore/store" .metadata.name . }}
{{- if and (eq $owner $.Release.Name) (ne $store $name) }}
{{- fail (printf "a new name would replace the store with an empty one: set fullnameOverride to %s" $store) }}
{{- end }}
{{- end }}
{{- end }}
{{- $founded := $current | dig "metadata" "annotations" "ferricstore/nodes" $replicas }}
{{- if ne (int $founded) $replicas }}
{{- fail (printf "replicas must stay %v: the chart cannot add or remove nodes. If you have installed it on volumes of another number of nodes, uninstall, which keeps them, and install with that number" $founded) }}
{{- end }}
{{- include "ferricstore.checkGroups" . }}
{{- range $index := until (int (include "ferricstore.groups" .)) }}
{{- $group := include "ferricstore.groupName" (list $ $index) }}
{{- $labels := include "ferricstore.groupLabels" (list $ $index) }}
{{- with $ }}
{{- if $index }}
---
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $group }}
  labels: {{- $labels | nindent 4 }}
    {{- if $index }}{{ include "ferricstore.storeLabel" . | nindent 4 }}{{ end }}
  annotations:
    ferricstore/nodes: {{ quote $replicas }}
    {{- if $index }}{{ include "ferricstore.keep" . | nindent 4 }}{{ end }}
spec:
  replicas: {{ $replicas }}
  serviceName: {{ $name }}-nodes
  # The first node does not get ready without the others.
  podManagementPolicy: Parallel
  # Time for a node to catch up before an update stops the next one.
  minReadySeconds: 30
  updateStrategy: {{- toYaml .Values.updateStrategy | nindent 4 }}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
        {{- include "ferricstore.storeLabel" . | nindent 8 }}
        {{- $own := print $labels "\n" (include "ferricstore.storeLabel" .) | fromYaml }}
        {{- range $key, $value := include "ferricstore.strings" (list "podLabels" .Values.podLabels) | fromJson }}
        {{- if hasKey $own $key }}{{ fail (printf "podLabels: the chart selects its pods by %s; use another label" $key) }}{{ end }}
        {{ quote $key }}: {{ quote $value }}
        {{- end }}
      annotations:
        {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" (include "ferricstore.setting" (list . "HEALTH_PORT")) }}
        {{- include "ferricstore.strings" (list "podAnnotations" .Values.podAnnotations) | fromJson | mergeOverwrite $scrape | toYaml | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: 100
      securityContext: {{- include "ferricstore.podSecurityContext" . | nindent 8 }}
      {{- with .Values.antiAffinityKey }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: {{ quote . }}
              labelSelector:
                matchLabels: {{- $labels | nindent 18 }}
      {{- end }}
      {{- if and (gt $replicas 1) (ne $zoneSpread "none") }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          {{- if eq $zoneSpread "required" }}
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          {{- else }}
          whenUnsatisfiable: ScheduleAnyway
          {{- end }}
          labelSelector:
            matchLabels: {{- $labels | nindent 14 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{ include "ferricstore.strings" (list "nodeSelector" .) }}
      {{- end }}
      {{- range $key, $value := pick .Values "imagePullSecrets" "tolerations" }}
      {{- with $value }}
      {{ $key }}: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      containers:
        - name: ferricstore
          image: {{ print .Values.image.repository ":" $tag | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy | default (eq $tag "latest" | ternary "Always" "IfNotPresent") }}
          args:
            - start
            {{- range .Values.args }}
            - {{ include "ferricstore.text" (list "each of args" .) | include "ferricstore.literal" }}
            {{- end }}
          envFrom:
            - secretRef: { name: {{ .Values.secretName | default $name | quote }} }
          env:
            {{- range $setting := concat (keys .Values.settings) (list "DISTRIBUTION" "BIND_SCHEDULERS" "CLUSTER_AUTO_REPLACE") | uniq | sortAlpha }}
            {{- with include "ferricstore.setting" (list $ $setting) }}
            - { name: FERRICSTORE_{{ $setting }}, value: {{ include "ferricstore.literal" . }} }
            {{- end }}
            {{- end }}
            {{- if not (include "ferricstore.setting" (list . "AVAILABILITY_ZONE")) }}
            # Kubernetes copies this label from the machine, by default from version 1.35 on.
            - name: FERRICSTORE_AVAILABILITY_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            {{- end }}
            {{- if gt $replicas 1 }}
            {{- if not (include "ferricstore.setting" (list . "CLUSTER_BOOTSTRAP")) }}
            - name: FERRICSTORE_CLUSTER_BOOTSTRAP
              valueFrom: { configMapKeyRef: { name: {{ $name }}-groups, key: bootstrap, optional: true } }
            {{- end }}
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: FERRICSTORE_NODE_NAME
              value: store@$(POD_NAME).{{ include "ferricstore.domain" . }}
            - name: FERRICSTORE_CLUSTER_NODES
              value: >-
                {{- /* Without the first group, a later one would found a cluster of its own. */}}
                {{- range $listed := list $name $group | uniq }}
                {{- range until $replicas }}
                store@{{ $listed }}-{{ . }}.{{ include "ferricstore.domain" $ }}
                {{- end }}
                {{- end }}
            {{- end }}
          ports:
            {{- range $protocol, $port := include "ferricstore.ports" . | fromYaml }}
            - { name: {{ $protocol }}, containerPort: {{ $port }} }
            {{- end }}
            - { name: health, containerPort: {{ include "ferricstore.setting" (list $ "HEALTH_PORT") }} }
          # It answers while the store recovers, however long that takes.
          livenessProbe:
            httpGet: { path: /health/live, port: health }
            timeoutSeconds: 5
            failureThreshold: 12
          # An election is over before the Service would lose its nodes.
          readinessProbe:
            httpGet: { path: /health/ready, port: health }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: {{ include "ferricstore.setting" (list $ "DATA_DIR") | toJson }} }
            - { name: tmp, mountPath: /tmp }
            {{- if .Values.backupClaimName }}
            - { name: backups, mountPath: /backups }
            {{- end }}
            {{- if .Values.filesSecretName }}
            - { name: files, mountPath: /etc/ferricstore, readOnly: true }
            {{- end }}
      volumes:
        - { name: tmp, emptyDir: {} }
        {{- with .Values.backupClaimName }}
        - { name: backups, persistentVolumeClaim: { claimName: {{ quote . }} } }
        {{- end }}
        {{- with .Values.filesSecretName }}
        - { name: files, secret: { secretName: {{ quote . }} } }
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ include "ferricstore.text" (list "storage.size" .Values.storage.size) | quote }}
{{- end }}
{{- end }}
