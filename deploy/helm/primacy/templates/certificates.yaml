{{- if eq .Values.tls.source "certManager" }}
{{- if not .Values.tls.issuerRef.name }}
{{- fail "tls.issuerRef.name: it is missing; name an Issuer or a ClusterIssuer of cert-manager" }}
{{- end }}
{{- $specs := dict }}
{{- range list "admin" "prometheus" }}
{{- $_ := set $specs (print "client-" .) (dict "commonName" . "usages" (list "digital signature" "client auth")) }}
{{- end }}
{{- $hosts := dict }}
{{- range include "primacy.nodes" . | fromJsonArray }}
{{- if .isLocal }}{{ $_ := set $hosts (print "node-" .id) (include "primacy.certifiedHosts" (dict "root" $ "node" .)) }}{{ end }}
{{- end }}
{{- if include "primacy.issuesServerCertificate" . }}{{ $_ := set $hosts "tls" (include "primacy.serverHosts" .) }}{{ end }}
{{- range $stem, $all := $hosts }}
{{- $spec := include "primacy.alternativeNames" $all | fromJson }}
{{- $_ := set $spec "commonName" (ternary "localhost" (first $spec.dnsNames) (eq $stem "tls")) }}
{{- $_ := set $specs $stem (set $spec "usages" (list "digital signature" "server auth" "client auth")) }}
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
