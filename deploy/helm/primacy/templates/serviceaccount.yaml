{{- if (.Values.serviceAccount).create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "primacy.serviceAccount" . }}
  labels: {{- include "primacy.labels" . | nindent 4 }}
  annotations: {{ .Values.serviceAccount.annotations | default dict | toJson }}
automountServiceAccountToken: {{ .Values.serviceAccount.automount | default false }}
{{- end }}
