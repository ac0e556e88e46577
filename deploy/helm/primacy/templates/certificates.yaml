{{- if eq .Values.tls.source "certManager" }}
{{- if not .Values.tls.issuerRef.name }}
{{- fail "tls.issuerRef.name: it is missing; name an Issuer or a ClusterIssuer of cert-manager" }}
{{- end }}
{{- $specs := dict }}
{{- range list "admin" "prometheus" }}
{{- $_ := set $specs (print "client-" .) (dict "commonName" . "usages" (list "digital signature" "client auth")) }}
{{- end }}
{{- range include "primacy.nodes" . | fromJsonArray }}
{{- if .isLocal }}
{{- $hosts := include "primacy.certifiedHosts" (dict "root" $ "node" .) | fromJsonArray }}
{{- $ips := list "127.0.0.1" }}
{{- if regexMatch "^[0-9.]+$" .host }}
{{- $ips = append $ips .host }}
{{- $hosts = without $hosts .host }}
{{- end }}
{{- $usages := list "digital signature" "server auth" "client auth" }}
{{- $_ := set $specs (print "node-" .id) (dict "commonName" (first $hosts) "dnsNames" $hosts "ipAddresses" $ips "usages" $usages) }}
{{- end }}
{{- end }}
{{- range $stem, $spec := $specs }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "primacy.name" $ }}-{{ $stem }}
  labels: {{- include "primacy.labels" $ | nindent 4 }}
spec:
  secretName: {{ include "primacy.name" $ }}-{{ $stem }}
  issuerRef: {{ toJson $.Values.tls.issuerRef }}
  privateKey: {algorithm: ECDSA, size: 256}
  # A node warns 30 days before the end.
  duration: 2160h
  renewBefore: 1080h
  {{- toYaml $spec | nindent 2 }}
{{- end }}
{{- end }}
