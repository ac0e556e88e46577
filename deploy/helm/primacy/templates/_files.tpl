{{/* node.toml and groups.toml. A key of 0.5.0 has no line for its default, because a node of 0.4.0 refuses it. */}}

{{/* The lines of a gate for its reads, its connections and its subscribers. */}}
{{- define "primacy.gateKeys" -}}
{{- with .reads }}
reads  = {{ quote . }}
{{- end }}
{{- with .staleMax }}
stale_max = {{ quote . }}
{{- end }}
{{- with .standbyCommands }}
standby_commands = {{ toJson . }}
{{- end }}
{{- if has .shareConnections (list "never" "always") }}
share_connections = {{ quote .shareConnections }}
{{- end }}
{{- if eq (toString .onMissedMessages) "close" }}
on_missed_messages = "close"
{{- end }}
{{- end }}

{{- define "primacy.certificateKeys" }}
cert_file = "/etc/primacy/tls/tls.crt"
key_file  = "/etc/primacy/tls/tls.key"
{{- end }}

{{- define "primacy.gateTls" -}}
{{- include "primacy.certificateKeys" . }}
{{- if .Values.tls.requireClientCertificate }}
client_ca_file = "/etc/primacy/tls/ca.crt"
{{- end }}
{{- end }}

{{/* The ports of all gates in a pod, without those for single brokers, as a JSON list. */}}
{{- define "primacy.gatePorts" -}}
{{- $ports := list }}
{{- if .Values.redis.enabled }}
{{- $ports = compact (list (and (include "primacy.hasPlainGate" .) 6400) (and .Values.tls.enabled 6380)) }}
{{- end }}
{{- range .Values.gates }}{{ $ports = append $ports .port }}{{ end }}
{{- toJson $ports }}
{{- end }}

{{- define "primacy.nodeToml" -}}
{{- include "primacy.choose" . }}
{{- $hasServerTls := ne (include "primacy.serverTls" .) "none" }}
{{- /* A listener on all addresses of IPv6 takes IPv4 too. */}}
{{- $any := ternary "[::]" "0.0.0.0" (regexMatch "IPv6|DualStack" (print .Values.service.ipFamilies .Values.service.ipFamilyPolicy)) -}}
[node]
data_dir    = "/var/lib/primacy"
listen      = "{{ $any }}:7101"
witness     = "{{ $any }}:7102"
http        = "{{ $any }}:7103"
sentinel    = "{{ $any }}:26379"
rejoin      = {{ quote .Values.rejoin }}
groups_file = "groups.toml"

[cluster]
name    = {{ quote .Values.clusterName }}
profile = {{ quote .Values.profile }}
{{- range include "primacy.nodes" . | fromJsonArray }}
[[cluster.peer]]
id      = {{ .id }}
site    = {{ quote .site }}
address = "{{ .authority }}:7101"
{{- end }}
{{- if ne .Values.tls.source "none" }}

[tls]
ca_file   = "/etc/primacy/secret/ca.crt"
cert_file = "/etc/primacy/secret/node-{id}.crt"
key_file  = "/etc/primacy/secret/node-{id}.key"
{{- end }}

[sentinel]
tls           = {{ empty (include "primacy.hasPlainGate" .) }}
password_file = "/etc/primacy/secret/app.password"
{{- if .Values.tls.enabled }}{{ include "primacy.certificateKeys" . }}{{ end }}
{{- if eq .chosen.sentinelPrimary "gate" }}
primary = "gate"
{{- end }}

[redis.default]
username      = "primacy"
password_file = "/etc/primacy/secret/redis.password"
{{- if $hasServerTls }}
ca_file   = "/etc/primacy/tls/ca.crt"
{{- include "primacy.certificateKeys" . }}
{{- end }}
{{- $keys := include "primacy.gateKeys" (merge (pick .chosen "onMissedMessages") .Values.redis) }}
{{- if and .Values.redis.enabled (include "primacy.hasPlainGate" .) }}

[[gate]]
group  = {{ quote .Values.redis.group }}
listen = "{{ $any }}:6400"
{{- $keys }}
{{- if $hasServerTls }}
plain_clients = true
{{- end }}
{{- end }}
{{- if and .Values.redis.enabled .Values.tls.enabled }}

[[gate]]
group  = {{ quote .Values.redis.group }}
listen = "{{ $any }}:6380"
{{- $keys }}
{{- include "primacy.gateTls" . }}
{{- end }}
{{- range .Values.gates }}

[[gate]]
group  = {{ quote .group }}
listen = "{{ $any }}:{{ int .port }}"
{{- include "primacy.gateKeys" . }}
{{- if and .tls (not $.Values.tls.enabled) }}
{{- fail (printf "gates: the gate of %s has tls, but there is no certificate; set tls.enabled" .group) }}
{{- else if .tls }}
{{- include "primacy.gateTls" $ }}
{{- end }}
{{- with .brokerPorts }}
ports    = {{ quote . }}
announce = "{host}"
{{- end }}
{{- end }}
{{- include "primacy.backupToml" . }}

{{ include "primacy.passwords" . }}

{{ .Values.nodeToml }}
{{- end }}

{{- define "primacy.members" -}}
{{- range include "primacy.nodes" . | fromJsonArray }}
[[redis.member]]
name     = {{ quote .site }}
site     = {{ quote .site }}
address  = "{{ if eq (include "primacy.serverTls" $) "require" }}rediss://{{ end }}{{ .authority }}:6379"
priority = {{ ternary 100 50 (eq .id "1") }}
{{- end }}
{{- end }}

{{- define "primacy.groupsToml" -}}
{{- include "primacy.choose" . }}
{{- if .Values.redis.enabled }}
{{- $settings := include "primacy.remainingLines" (dict "redis" .Values.redis "text" .Values.redis.settings "keys" (list "durability" "users" "entrance")) }}
{{- $said := include "primacy.readLines" (dict "settings" $settings) | fromJson }}
[[redis]]
name = {{ quote .Values.redis.group }}
{{- range $key, $withoutLine := dict "durability" "local" "users" "compare" "entrance" "direct" }}
{{- if ne (get $.chosen $key) (get $said $key | default $withoutLine) }}
{{ $key }} = {{ get $.chosen $key | quote }}
{{- end }}
{{- end }}
{{- include "primacy.backupKeys" . }}
{{ $settings }}
{{- include "primacy.members" . }}
{{- else if not .Values.groups }}
{{- fail "groups: it is empty, and redis.enabled is false; name the servers to coordinate" }}
{{- end }}
{{- .Values.groups | nindent 0 }}
{{- if ne .Values.tls.source "none" }}
[[grant]]
identity = "admin"
role     = "admin"
[[grant]]
identity = "prometheus"
role     = "viewer"
{{- end }}
{{- end }}
