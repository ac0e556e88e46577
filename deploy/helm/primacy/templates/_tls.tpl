{{/* The host names in the certificate of .node, as a JSON list. */}}
{{- define "primacy.certifiedHosts" -}}
{{ toJson (list (printf "node-%s.%s.primacy" .node.id .root.Values.clusterName) .node.host "localhost") }}
{{- end }}

{{- define "primacy.serverTls" -}}
{{- include "primacy.choose" . }}
{{- ternary .chosen.servers "none" .Values.redis.enabled }}
{{- end }}

{{/* Not empty if the servers speak only TLS. */}}
{{- define "primacy.hasTlsServers" -}}
{{ if has (include "primacy.serverTls" .) (list "require" "mutual") }}true{{ end }}
{{- end }}

{{/* The user's Secret with the certificate of gates and servers. Releases at several sites must share its authority. */}}
{{- define "primacy.ownTlsSecret" -}}
{{- $isOfSite := and .Values.localSite (ne .Values.tls.source "certManager") }}
{{- .Values.tls.existingSecret | default (and $isOfSite (include "primacy.secret" .)) | default "" }}
{{- end }}

{{/* Not empty if the chart or cert-manager issues that certificate. */}}
{{- define "primacy.issuesServerCertificate" -}}
{{ if and (include "primacy.tlsVolume" .) (not (include "primacy.ownTlsSecret" .)) }}true{{ end }}
{{- end }}

{{/* Not empty if applications may connect without TLS. */}}
{{- define "primacy.hasPlainGate" -}}
{{ if or (not .Values.tls.enabled) .Values.service.tlsPort }}true{{ end }}
{{- end }}

{{/* The volume with the certificate of gates and servers. Empty if they need none. */}}
{{- define "primacy.tlsVolume" -}}
{{- $tls := .Values.tls }}
{{- if or $tls.enabled (ne (include "primacy.serverTls" .) "none") }}
{{- $keys := dict "ca.crt" "ca.crt" "tls.crt" "tls.crt" "tls.key" "tls.key" }}
{{- $own := include "primacy.ownTlsSecret" . }}
{{- if $own }}
{{- $keys = dict "ca.crt" ($tls.caPublicKey | default "ca.crt") "tls.crt" ($tls.serverPublicKey | default "server.crt") "tls.key" ($tls.serverKey | default "server.key") }}
{{- /* `primacy init` issues no server certificate for an arbiter. */}}
{{- if and (include "primacy.isArbiter" .) (not $tls.existingSecret) }}
{{- $stem := print "node-" (include "primacy.localNodes" . | fromJsonArray | first).id }}
{{- $keys = merge (dict "tls.crt" (print $stem ".crt") "tls.key" (print $stem ".key")) $keys }}
{{- end }}
{{- end -}}
- name: tls
  secret:
    secretName: {{ $own | default (print (include "primacy.name" .) "-tls") | quote }}
    defaultMode: 0440
    items:
      {{- range $path, $key := $keys }}
      - {key: {{ quote $key }}, path: {{ $path }}}
      {{- end }}
{{- end }}
{{- end }}

{{/* The names in that certificate, as a JSON list. */}}
{{- define "primacy.serverHosts" -}}
{{- $hosts := list (include "primacy.name" .) }}
{{- range list .Release.Namespace "svc" .Values.clusterDomain }}
{{- $hosts = append $hosts (print (last $hosts) "." .) }}
{{- end }}
{{- $host := (include "primacy.localNodes" . | fromJsonArray | first).host }}
{{- /* One name for all pods, so that a new site needs no new certificate. */}}
{{- $hosts = append $hosts (ternary (regexReplaceAll `^[^.]+` $host "*") $host (empty .Values.localSite)) }}
{{- concat $hosts (list "localhost") (.Values.tls.extraHosts | default list) | toJson }}
{{- end }}

{{/* Sorts a JSON list of hosts into dnsNames and ipAddresses. */}}
{{- define "primacy.alternativeNames" -}}
{{- $names := dict "dnsNames" list "ipAddresses" (list "127.0.0.1") }}
{{- range fromJsonArray . }}
{{- $kind := ternary "dnsNames" "ipAddresses" (empty (include "primacy.isIp" .)) }}
{{- $_ := set $names $kind (append (get $names $kind) .) }}
{{- end }}
{{- toJson $names }}
{{- end }}
