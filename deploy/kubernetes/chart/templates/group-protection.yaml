{{- /*
kubectl prunes regardless of annotations, and a rollback applies a stored manifest without rendering
it, so only the API server can refuse these. `--reuse-values` can leave protectGroups unset.
No policy can protect a policy. As hooks, these objects are not among those that `--cleanup-on-fail`
deletes or `helm get manifest` lists.
*/}}
{{- if and (gt (int (include "ferricstore.groups" .)) 1) (ne (toString .Values.protectGroups) "false") }}
{{- if semverCompare "<1.30-0" .Capabilities.KubeVersion.Version }}
{{- fail "protectGroups needs Kubernetes 1.30: set it to false, and read docs/operations/kubernetes.md" }}
{{- end }}
{{- $name := include "ferricstore.name" . }}
{{- $policy := printf "%s-groups.%s" $name .Release.Namespace }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
  labels: {{- include "ferricstore.labels" . | nindent 4 }}
  annotations: {{- include "ferricstore.keep" . | nindent 4 }}
    helm.sh/hook: pre-install,pre-upgrade
spec:
  matchConstraints:
    # In every namespace, because a rendered manifest can be applied in any.
    objectSelector:
      matchLabels: { app.kubernetes.io/name: ferricstore }
    resourceRules:
      - { operations: [DELETE], apiGroups: [apps], apiVersions: [v1], resources: [statefulsets] }
      - operations: [DELETE]
        apiGroups: [""]
        apiVersions: [v1]
        resources: [configmaps]
        resourceNames: [{{ $name }}-groups]
      - operations: [UPDATE]
        apiGroups: ["", networking.k8s.io]
        apiVersions: [v1]
        resources: [services, networkpolicies]
        resourceNames: [{{ quote $name }}, {{ $name }}-nodes]
  variables:
    - name: isForLaterGroups
      expression: >-
        request.resource.resource == 'configmaps' ||
        oldObject.metadata.name != '{{ $name }}' &&
        oldObject.spec.template.metadata.labels[?'ferricstore/store'].orValue('') == '{{ $name }}'
    - name: isDeliberate
      expression: >-
        oldObject.metadata.?annotations[?'ferricstore/delete'].orValue('') == 'yes' ||
        request.options.?propagationPolicy.orValue('') == 'Orphan' ||
        has(namespaceObject.metadata.deletionTimestamp)
    - name: selectsAllGroups
      expression: >-
        [oldObject, object].map(it, 'ferricstore/store' in
          it.spec.?podSelector.?matchLabels.or(it.spec.?selector).orValue({}))
  validations:
    - expression: request.operation != 'DELETE' || !variables.isForLaterGroups || variables.isDeliberate
      message: >-
        this belongs to a group of FerricStore that may own slots. Count the group in the value
        groups. To delete the object all the same, annotate it with ferricstore/delete=yes
    - expression: >-
        request.operation != 'UPDATE' || request.namespace != '{{ .Release.Namespace }}' ||
        !variables.selectsAllGroups[0] || variables.selectsAllGroups[1]
      message: >-
        this selector would cut off the later groups of FerricStore. Upgrade with the current chart,
        the real number of groups, and the image.tag that you want
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
  labels: {{- include "ferricstore.labels" . | nindent 4 }}
  annotations: {{- include "ferricstore.keep" . | nindent 4 }}
    helm.sh/hook: pre-install,pre-upgrade
spec:
  policyName: {{ $policy }}
  validationActions: [Deny]
{{- end }}
