{{/* node.toml and groups.toml. */}}

{{/* A section of node.toml. Takes its header, the chart's keys, and those of the values. An empty key has no line. */}}
{{- define "primacy.section" }}
{{- $keys := deepCopy (index . 1) }}
{{- range $key, $value := index . 2 | default dict }}{{ $_ := set $keys $key $value }}{{ end }}

{{ first . }}
{{- range $key, $value := $keys }}
{{- if not (has (toJson $value) (list "null" `""` "[]")) }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* A section that nodeKeys can change. Takes the root, the name of the section, and the chart's keys. */}}
{{- define "primacy.table" }}
{{- $name := index . 1 }}
{{- include "primacy.section" (list (printf "[%s]" $name) (index . 2) (get ((first .).Values.nodeKeys | default dict) $name)) }}
{{- end }}

{{/* The keys of a gate for its reads, its connections and its subscribers, as JSON. */}}
{{- define "primacy.gateKeys" -}}
{{- $keys := dict "reads" .reads "stale_max" .staleMax "standby_commands" .standbyCommands "on_missed_messages" .onMissedMessages }}
{{- if has .shareConnections (list "never" "always") }}{{ $_ := set $keys "share_connections" .shareConnections }}{{ end }}
{{- toJson $keys }}
{{- end }}

{{/* The ports of all gates in a pod, without those for single brokers and shards, as a JSON list. */}}
{{- define "primacy.gatePorts" -}}
{{- $ports := list }}
{{- if include "primacy.hasServer" . }}
{{- /* While a rollout closes the plain gate, the pods that still have it serve clients with TLS there. */}}
{{- $ports = compact (list 6400 (and .Values.tls.enabled 6380)) }}
{{- end }}
{{- range include "primacy.gates" . | fromJsonArray }}{{ $ports = append $ports .port }}{{ end }}
{{- toJson $ports }}
{{- end }}

{{- define "primacy.peers" }}
{{- range include "primacy.nodes" . | fromJsonArray }}
{{- include "primacy.section" (list "[[cluster.peer]]" (dict "id" (int .id) "site" .site "address" (print .authority ":7101")) nil) }}
{{- end }}
{{- end }}

{{- define "primacy.nodeToml" -}}
{{- $hasServerTls := ne (include "primacy.serverTls" .) "none" }}
{{- $certificate := dict "cert_file" "/etc/primacy/tls/tls.crt" "key_file" "/etc/primacy/tls/tls.key" }}
{{- /* A listener on all addresses of IPv6 takes IPv4 too. */}}
{{- $any := ternary "[::]:" "0.0.0.0:" (regexMatch "IPv6|DualStack" (print .Values.service.ipFamilies .Values.service.ipFamilyPolicy)) }}

{{- $node := dict "data_dir" "/var/lib/primacy" "rejoin" .Values.rejoin "groups_file" "groups.toml" "peers_file" "peers.toml" }}
{{- range $key, $port := dict "listen" "7101" "witness" "7102" "http" "7103" "sentinel" "26379" }}
{{- $_ := set $node $key (print $any $port) }}
{{- end }}
{{- if include "primacy.isSupervised" . }}{{ $_ := set $node "server_error_file" "/run/server/error" }}{{ end }}
{{- if include "primacy.isArbiter" . }}{{ $_ := set $node "arbiter" true }}{{ end }}
{{- if eq .Values.tls.source "none" }}{{ $_ := set $node "open" true }}{{ end }}
{{- include "primacy.table" (list . "node" $node) | trim }}

{{- include "primacy.table" (list . "cluster" (dict "name" .Values.clusterName "profile" .Values.profile)) }}
{{- include "primacy.peers" . }}

{{- if ne .Values.tls.source "none" }}
{{- $stem := "/etc/primacy/secret/node-{id}" }}
{{- include "primacy.table" (list . "tls" (dict "ca_file" "/etc/primacy/secret/ca.crt" "cert_file" (print $stem ".crt") "key_file" (print $stem ".key"))) }}
{{- end }}

{{- $sentinel := dict "tls" (empty (include "primacy.hasPlainGate" .)) "password_file" "/etc/primacy/secret/app.password" }}
{{- if include "primacy.tlsVolume" . }}{{ $_ := merge $sentinel $certificate }}{{ end }}
{{- $_ := set $sentinel "primary" .Values.redis.sentinelPrimary }}
{{- include "primacy.table" (list . "sentinel" $sentinel) }}

{{- $login := dict "username" "primacy" "password_file" "/etc/primacy/secret/redis.password" }}
{{- if $hasServerTls }}{{ $_ := merge $login $certificate (dict "ca_file" "/etc/primacy/tls/ca.crt") }}{{ end }}
{{- include "primacy.table" (list . "redis.default" $login) }}

{{- $gateTls := merge (dict "client_ca_file" (ternary "/etc/primacy/tls/ca.crt" "" (not (not .Values.tls.requireClientCertificate)))) $certificate }}
{{- if include "primacy.hasServer" . }}
{{- $own := set (include "primacy.gateKeys" .Values.redis | fromJson) "group" .Values.redis.group }}
{{- if $hasServerTls }}{{ $_ := merge $own (dict "member_cert_file" $certificate.cert_file "member_key_file" $certificate.key_file) }}{{ end }}
{{- if include "primacy.hasPlainGate" . }}
{{- $plain := dict "listen" (print $any "6400") "plain_clients" (ternary true "" $hasServerTls) }}
{{- if and $hasServerTls (not .Values.tls.enabled) }}{{ $_ := merge $plain $certificate }}{{ end }}
{{- include "primacy.section" (list "[[gate]]" (merge $plain $own) (.Values.nodeKeys).gate) }}
{{- end }}
{{- if .Values.tls.enabled }}
{{- include "primacy.section" (list "[[gate]]" (merge (dict "listen" (print $any "6380")) $gateTls $own) (.Values.nodeKeys).gate) }}
{{- end }}
{{- end }}
{{- range include "primacy.gates" . | fromJsonArray }}
{{- $gate := merge (dict "listen" (print $any (toString (int .port)))) (pick . "group" "cluster") (include "primacy.gateKeys" . | fromJson) }}
{{- if and .tls (not $.Values.tls.enabled) }}
{{- fail (printf "gates: the gate of %s has tls, but there is no certificate; set tls.enabled" (.group | default .cluster)) }}
{{- else if .tls }}
{{- $_ := merge $gate $gateTls }}
{{- end }}
{{- if .cluster }}
{{- /* Each gate leads to every shard, so the clients stay at the Service. */}}
{{- $service := printf "%s.%s.svc.%s" (include "primacy.name" $) $.Release.Namespace $.Values.clusterDomain }}
{{- $_ := merge $gate (dict "ports" .shardPorts "announce" (.announce | default $service)) }}
{{- else if .brokerPorts }}
{{- $_ := merge $gate (dict "ports" .brokerPorts "announce" (.announce | default "{host}")) }}
{{- end }}
{{- include "primacy.section" (list "[[gate]]" $gate .keys) }}
{{- end }}
{{- include "primacy.backupToml" . }}

{{ include "primacy.passwords" . }}

{{ .Values.nodeToml }}
{{- end }}

{{/* With equal priorities a failover stays at its site, and the first member is the home. */}}
{{- define "primacy.members" -}}
{{- $nodes := list }}
{{- range include "primacy.nodes" . | fromJsonArray }}{{ if not .arbiter }}{{ $nodes = append $nodes . }}{{ end }}{{ end }}
{{- $areEqual := gt (len $nodes) (include "primacy.dataSiteCount" . | int) }}
{{- range $n, $_ := $nodes }}
[[redis.member]]
name     = {{ quote .member }}
site     = {{ quote .site }}
address  = "{{ if include "primacy.hasTlsServers" $ }}rediss://{{ end }}{{ .authority }}:6379"
priority = {{ ternary 100 50 (or $areEqual (eq $n 0)) }}
{{- end }}
{{- end }}

{{- define "primacy.groupsToml" -}}
{{- include "primacy.choose" . }}
{{- if .Values.redis.enabled }}
{{- $settings := include "primacy.remainingLines" (dict "redis" .Values.redis "text" .Values.redis.settings "keys" (list "durability" "users" "entrance" "rewind")) }}
{{- $said := include "primacy.readLines" (dict "settings" $settings) | fromJson }}
{{- $words := pick .named "durability" "users" "rewind" }}
{{- if eq .chosen.entrance "gate" }}{{ $_ := set $words "entrance" "gate" }}{{ end }}
{{- /* A node of 0.6.0 applies this file too, and takes a missing line for the less safe word. */}}
{{- range $key, $word := .earlier }}
{{- if has $word (list "site" "copy" "yes") }}{{ $_ := merge $words (dict $key $word) }}{{ end }}
{{- end }}
[[redis]]
name = {{ quote .Values.redis.group }}
{{- range $key, $word := $words }}
{{- if ne $word (get $said $key) }}
{{ $key }} = {{ ternary (eq $word "yes") (quote $word) (eq $key "rewind") }}
{{- end }}
{{- end }}
{{- if and (include "primacy.degrades" .) (not (regexMatch (include "primacy.line" "on_no_site") $settings)) }}
on_no_site = "degrade"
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
