{{- define "primacy.redisConf" -}}
{{- include "primacy.choose" . }}
{{- $config := include "primacy.remainingLines" (dict "redis" .Values.redis "text" .Values.redis.config "keys" (list "appendonly" "maxmemory")) }}
{{- $said := include "primacy.readLines" (dict "config" $config) | fromJson -}}
dir /data
{{- if not $said.appendonly }}
appendonly {{ .named.appendonly | default "yes" }}
{{- end }}
appendfsync always
{{- $limitMiB := include "primacy.limitMiB" . | int }}
{{- if and $limitMiB (eq .chosen.maxmemory "auto") }}
maxmemory {{ include "primacy.derivedMiB" $limitMiB }}mb
{{- else if not (or $said.maxmemory (has .chosen.maxmemory (list "auto" "none"))) }}
maxmemory {{ .chosen.maxmemory }}
{{- end }}
{{- /* The buffer of replicas is outside maxmemory, and has 256 MiB by default. */}}
{{- if and $limitMiB (lt $limitMiB 1024) (ne .chosen.maxmemory "none") }}
client-output-buffer-limit replica {{ div $limitMiB 4 }}mb 0 0
{{- end }}
{{- if ne (include "primacy.serverTls" .) "none" }}
tls-ca-cert-file /etc/primacy/tls/ca.crt
tls-cert-file /etc/primacy/tls/tls.crt
tls-key-file /etc/primacy/tls/tls.key
tls-auth-clients {{ eq (include "primacy.serverTls" .) "mutual" | ternary "yes" "no" }}
{{- end }}
{{- if include "primacy.hasTlsServers" . }}
port 0
tls-port 6379
{{- end }}
{{ $config }}
include /run/primacy/primacy.conf
{{- end }}

{{/* The server's limit of memory. Empty if it has none. */}}
{{- define "primacy.limitMiB" -}}
{{- with ((.Values.redis.resources).limits).memory }}
{{- $limitMiB := div (include "primacy.quantity" . | float64) 1048576 }}
{{- if lt $limitMiB 32 }}
{{- fail (printf "redis.resources.limits.memory: %v is less than 32Mi; write it like 512Mi" .) }}
{{- end }}
{{- $limitMiB }}
{{- end }}
{{- end }}

{{/* The maxmemory for this limit. A fork may copy all data. */}}
{{- define "primacy.derivedMiB" -}}
{{ max (div (sub . 32) 2) (div . 4) }}
{{- end }}

{{/* Not empty if a script starts the server again within its container. */}}
{{- define "primacy.isSupervised" -}}
{{- if and (include "primacy.hasServer" .) (ne (include "primacy.word" .Values.redis.supervised) "no") }}true{{ end }}
{{- end }}

{{/* Not empty if the Sentinel port names a server as the primary, and not a gate. */}}
{{- define "primacy.namesServers" -}}
{{ if eq (toString .Values.redis.sentinelPrimary) "server" }}true{{ end }}
{{- end }}

{{/* Not empty if the group needs on_no_site = "degrade" to outlast the loss of a site. */}}
{{- define "primacy.degrades" -}}
{{- include "primacy.choose" . }}
{{- if and .Values.redis.enabled (eq (.named.durability | default "site") "site") (lt (include "primacy.dataSiteCount" . | int) 3) }}true{{ end }}
{{- end }}
