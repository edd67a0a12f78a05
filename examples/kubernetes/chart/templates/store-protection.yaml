{{- if .Values.enabled -}}
{{- $supported := semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
{{- if and $supported .Values.store.protectConfigMap (eq .Values.store.backend "kubernetes") }}
{{- $name := printf "stolon.%s.%s" .Release.Namespace .Release.Name }}
# A finalizer would block the deletion of the namespace. The policy selects by label and not by namespace, so that the
# generated manifests can be applied to any.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    objectSelector:
      matchLabels:
        {{- include "stolon.selector" (dict "root" . "component" "store") | nindent 8 }}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [configmaps], operations: [DELETE]}
  validations:
    - expression: namespaceObject.status.phase == "Terminating"
      reason: Forbidden
      message: >-
        this ConfigMap has the state of a stolon cluster, which serves no clients without it.
        To delete it anyway, first remove its label "component"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
{{- end }}
