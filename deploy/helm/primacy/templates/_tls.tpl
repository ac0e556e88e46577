{{/* The host names in the certificate of .node, as a JSON list. */}}
{{- define "primacy.certifiedHosts" -}}
{{ toJson (list (printf "node-%s.%s.primacy" .node.id .root.Values.clusterName) .node.host "localhost") }}
{{- end }}

{{- define "primacy.serverTls" -}}
{{ and .Values.redis.enabled .Values.tls.servers | default "none" }}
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
{{- if $tls.existingSecret }}
{{- $keys = dict "ca.crt" ($tls.caPublicKey | default "ca.crt") "tls.crt" ($tls.serverPublicKey | default "server.crt") "tls.key" ($tls.serverKey | default "server.key") }}
{{- end -}}
- name: tls
  secret:
    secretName: {{ $tls.existingSecret | default (print (include "primacy.name" .) "-tls") | quote }}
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
{{- range include "primacy.nodes" . | fromJsonArray }}
{{- if .isLocal }}{{ $hosts = append $hosts .host }}{{ end }}
{{- end }}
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
