{{- /*
Helm deletes an object with the name of a hook before it creates the hook, and the hook after its success. So these
hooks only delete, and need no rights. The upgrade then creates the objects anew.
*/}}
{{- if include "primacy.replacesPods" . }}
{{- $name := include "primacy.name" . }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $none := dict "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/name" "primacy-none" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "primacy.labels" . | nindent 4 }}
  annotations: {{ merge (dict "helm.sh/hook-weight" "20") $hook | toJson }}
spec:
  replicas: 0
  serviceName: {{ $name }}-nodes
  selector: {matchLabels: {{ toJson $none }}}
  template:
    metadata: {labels: {{ merge dict $none (include "primacy.hookLabels" . | fromJson) | toJson }}}
    spec:
      {{- include "primacy.pod" . | nindent 6 }}
      containers:
        - name: none
          {{- include "primacy.nodeImage" . | nindent 10 }}
          resources: {{ include "primacy.hookResources" . }}
{{- range and (include "primacy.isBlank" .) (include "primacy.pendingClaims" . | fromJsonArray) | default list }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ . }}
  labels: {{- include "primacy.labels" $ | nindent 4 }}
  annotations: {{ merge (dict "helm.sh/hook-weight" "21") $hook | toJson }}
spec:
  storageClassName: ""
  selector: {matchLabels: {{ toJson $none }}}
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Mi}}
{{- end }}
{{- end }}
