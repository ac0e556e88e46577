{{- $claims := include "primacy.smallClaims" . | fromJsonArray }}
{{- if and $claims (.Values.persistence.kubectlImage).repository }}
{{- $name := print (include "primacy.name" .) "-resize" }}
{{- $hook := dict "helm.sh/hook" "post-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := dict "name" $name "labels" (include "primacy.labels" . | fromYaml) "annotations" (merge (dict "helm.sh/hook-weight" "-1") $hook) }}
# Enlarges the claims. Its rights end with it.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  labels: {{ include "primacy.hookLabels" . }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    {{- include "primacy.hookAnnotations" . | nindent 4 }}
spec:
  {{- omit (include "primacy.hookPod" . | fromYaml) "serviceAccountName" "automountServiceAccountToken" | toYaml | nindent 2 }}
  serviceAccountName: {{ $name }}
  containers:
    - name: kubectl
      {{- $version := regexFind "^v[0-9.]+" .Capabilities.KubeVersion.Version }}
      {{- include "primacy.image" (dict "root" . "image" .Values.persistence.kubectlImage "version" $version) | nindent 6 }}
      command: {{ concat (list "kubectl" "patch" "pvc") $claims (list "-p" (include "primacy.claimPatch" .)) | toJson }}
      terminationMessagePolicy: FallbackToLogsOnError
      resources: {{ include "primacy.hookResources" . }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{ toJson $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ toJson $metadata }}
rules: [{apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: {{ toJson $claims }}, verbs: [get, patch]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ toJson $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}]
{{- end }}
