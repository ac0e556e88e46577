{{- if not .Values.existingSecret }}
{{- if .Values.localSite }}
{{- fail "existingSecret: it is empty, but the sites must share their passwords and their authority; see deploy/manual/kubernetes.md" }}
{{- end }}
{{- if not (or .Values.renderSecret (include "primacy.canLookUp" .)) }}
{{- fail "existingSecret: it is empty, and this rendering cannot look into the cluster, as with helm template and Argo CD. Each sync would replace the passwords and certificates. Create the Secret once, and name it in existingSecret; see deploy/manual/kubernetes.md#argo-cd. For a preview, add --dry-run=server. To print a new Secret, add --set renderSecret=true" }}
{{- end }}
{{- $name := include "primacy.name" . }}
{{- $found := lookup "v1" "Secret" .Release.Namespace $name }}
{{- $data := deepCopy ($found.data | default dict) }}
{{- range list "redis.password" "app.password" }}
{{- $_ := set $data . (get $data . | default (randAlphaNum 48 | b64enc)) }}
{{- end }}
{{- $uncertified := list }}
{{- range include "primacy.nodes" . | fromJsonArray }}
{{- /* The names of a release that has never run may have changed. */}}
{{- if or (not (hasKey $data (printf "node-%s.crt" .id))) (include "primacy.isBlank" $) }}{{ $uncertified = append $uncertified . }}{{ end }}
{{- end }}
{{- if and (eq .Values.tls.source "secret") $uncertified }}
{{- /* Nothing renews these, so they last ten years. The key of the authority is not kept, so later nodes get another one. */}}
{{- $ca := genCA (ternary (print "Primacy CA " (first $uncertified).id) "Primacy CA" (hasKey $data "ca.crt")) 3650 }}
{{- $_ := set $data "ca.crt" (print (get $data "ca.crt" | b64dec | trim) "\n" $ca.Cert | trimPrefix "\n" | b64enc) }}
{{- $issued := dict }}
{{- range list "admin" "prometheus" }}
{{- if not (hasKey $data (printf "client-%s.crt" .)) }}{{ $_ := set $issued (print "client-" .) (genSignedCert . nil nil 3650 $ca) }}{{ end }}
{{- end }}
{{- range $uncertified }}
{{- $hosts := include "primacy.certifiedHosts" (dict "root" $ "node" .) | fromJsonArray }}
{{- $_ := set $issued (print "node-" .id) (genSignedCert (first $hosts) (list "127.0.0.1") $hosts 3650 $ca) }}
{{- end }}
{{- range $stem, $pair := $issued }}
{{- $_ := set $data (print $stem ".crt") (b64enc $pair.Cert) }}
{{- $_ := set $data (print $stem ".key") (b64enc $pair.Key) }}
{{- end }}
{{- end }}
{{- /* A rollback would restore the passwords of a manifest, but not those of a hook. A Secret that the chart of 0.4.0 has generated stays in the manifest. */}}
{{- $isInManifest := or (and .Values.renderSecret (not $found)) (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $found) }}
{{- if or $isInManifest (not (deepEqual $data $found.data)) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "primacy.labels" . | nindent 4 }}
  # The volumes outlast the release, and applications keep their password.
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    {{- if not $isInManifest }}
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-10"
    {{- end }}
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}

{{- /* Without a cluster, each rendering would replace this Secret. It is then created once, together with the first. */}}
{{- if and (include "primacy.issuesServerCertificate" .) (ne .Values.tls.source "certManager") (or .Values.renderSecret (include "primacy.canLookUp" .)) }}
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
---
# The certificate of gates and servers. Its authority is not that of the nodes.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}
  labels: {{- include "primacy.labels" . | nindent 4 }}
  # Applications go on trusting it. An installation on the same claims finds here whether the servers had TLS.
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    tls.servers: {{ include "primacy.serverTls" . }}
data: {{- toYaml $data | nindent 2 }}
{{- end }}
