{{- $needsServerCertificate := and (include "primacy.tlsVolume" .) (not .Values.tls.existingSecret) }}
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
{{- if $needsServerCertificate }}{{ $_ := set $hosts "tls" (include "primacy.serverHosts" .) }}{{ end }}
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
{{- else if $needsServerCertificate }}
{{- if .Values.localSite }}
{{- fail "tls.existingSecret: it is empty, but the sites must share their authority; name a Secret, or use tls.source certManager" }}
{{- else if not (or (include "primacy.canLookUp" .) .Values.renderSecret) }}
{{- fail "tls.existingSecret: it is empty, and each rendering without a cluster would replace the certificate; name a Secret, or use tls.source certManager" }}
{{- end }}
{{- $name := print (include "primacy.name" .) "-tls" }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- if not $data }}
{{- $ca := genCA "Primacy servers CA" 3650 }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "ca.key" (b64enc $ca.Key) }}
{{- end }}
{{- $hosts := include "primacy.serverHosts" . }}
{{- if ne (get $data "hosts") (b64enc $hosts) }}
{{- $names := include "primacy.alternativeNames" $hosts | fromJson }}
{{- $pair := genSignedCert "localhost" $names.ipAddresses $names.dnsNames 3650 (buildCustomCert (get $data "ca.crt") (get $data "ca.key")) }}
{{- $data = merge (dict "hosts" (b64enc $hosts) "tls.crt" (b64enc $pair.Cert) "tls.key" (b64enc $pair.Key)) $data }}
{{- end }}
# The certificate of gates and servers. Its authority is not that of the nodes.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}
  labels: {{- include "primacy.labels" . | nindent 4 }}
  # Applications go on trusting it.
  annotations: {helm.sh/resource-policy: keep}
data: {{- toYaml $data | nindent 2 }}
{{- end }}
