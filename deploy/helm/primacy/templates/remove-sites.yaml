{{- /* A site leaves the cluster before its pod ends. Otherwise the rollout would restart a node of the last majority. */}}
{{- range and (not (include "primacy.mayCorrectSites" .)) (include "primacy.removedNodes" . | fromJsonArray) | default list }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "primacy.name" $ }}-remove-{{ .id }}
  labels: {{ include "primacy.hookLabels" $ }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
    {{- include "primacy.hookAnnotations" $ | nindent 4 }}
spec:
  {{- include "primacy.hookPod" $ | nindent 2 }}
  volumes: {{ include "primacy.identityVolumes" $ }}
  containers:
    - name: remove
      args: [site, remove, {{ quote .site }}, --node={{ .id }}, --wait=2m]
      {{- include "primacy.command" $ | nindent 6 }}
{{- end }}
