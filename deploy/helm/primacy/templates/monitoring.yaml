{{- $name := include "primacy.name" . }}
{{- $labels := merge (include "primacy.labels" . | fromYaml) .Values.monitoring.labels }}
{{- if .Values.monitoring.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels:
      {{- include "primacy.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: http
      interval: {{ .Values.monitoring.interval | default "15s" }}
      # The rules expect one job for each cluster, whose name begins with "primacy".
      relabelings: [{action: replace, targetLabel: job, replacement: primacy-{{ .Release.Namespace }}-{{ .Release.Name }}}]
      {{- if ne .Values.tls.source "none" }}
      {{- $isIssued := eq .Values.tls.source "certManager" }}
      {{- $secret := ternary (print $name "-client-prometheus") (include "primacy.secret" .) $isIssued }}
      {{- $stem := ternary "tls" "client-prometheus" $isIssued }}
      scheme: https
      tlsConfig:
        serverName: localhost
        ca: {secret: {name: {{ $secret }}, key: ca.crt}}
        cert: {secret: {name: {{ $secret }}, key: {{ $stem }}.crt}}
        keySecret: {name: {{ $secret }}, key: {{ $stem }}.key}
      {{- end }}
{{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec: {{- .Files.Get "files/alerts.yml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
