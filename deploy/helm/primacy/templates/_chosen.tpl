{{/*
An upgrade keeps redis.entrance, redis.maxmemory and tls.servers, because a change could lock clients out or refuse their
writes. Each is the first of: its own value, a line of redis.settings or redis.config, what the release has, and the
default of a new installation.
*/}}

{{/*
Adds to the root: .found, the ConfigMap of the release; .named, what the values say; .chosen, that and what is kept;
.isRolling; and .earlier, what the chart 0.6.0 has chosen, for as long as one of its pods can run.
*/}}
{{- define "primacy.choose" -}}
{{- if not .chosen }}
{{- $name := include "primacy.name" . }}
{{- $found := lookup "v1" "ConfigMap" .Release.Namespace $name }}
{{- $recorded := dig "data" "chosen" "" $found | fromYaml }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $isRolling := ne (dig "status" "currentRevision" "" $set) (dig "status" "updateRevision" "" $set) }}
{{- $mayRunEarlier := or $isRolling (eq (dig "metadata" "labels" "app.kubernetes.io/version" "" $set) "0.6.0") }}
{{- $earlier := ternary (pick $recorded "durability" "users" "rewind") dict $mayRunEarlier }}

{{- $named := include "primacy.readLines" (pick .Values.redis "settings" "config") | fromJson }}
{{- range $key, $value := pick .Values.redis "durability" "users" "entrance" "rewind" "appendonly" "maxmemory" }}
{{- with include "primacy.word" $value }}{{ $_ := set $named $key . }}{{ end }}
{{- end }}
{{- with .Values.tls.servers }}{{ $_ := set $named "servers" . }}{{ end }}

{{- $defaults := dict "maxmemory" "auto" "servers" (eq .Values.tls.source "none" | ternary "none" "mutual") }}
{{- $_ := set $defaults "entrance" (include "primacy.namesServers" . | empty | ternary "gate" "direct") }}
{{- $kept := dict }}
{{- if $recorded }}
{{- $kept = set (pick $recorded "entrance" "maxmemory") "servers" (dig "data" "tls.servers" "none" $found) }}
{{- else if and .Release.IsUpgrade (not (include "primacy.canLookUp" .)) }}
{{- /* The release may have begun before these defaults. */}}
{{- $kept = dict "entrance" "direct" "maxmemory" "none" "servers" "none" }}
{{- else if lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) }}
{{- /* The data of an uninstalled release may not fit into a derived size, and its nodes know the servers' addresses. */}}
{{- $servers := dig "metadata" "annotations" "tls.servers" "" (lookup "v1" "Secret" .Release.Namespace (print $name "-tls")) }}
{{- if and .Values.redis.enabled (not (or $servers $named.servers)) }}
{{- fail "tls.servers: it is empty, and the claims of an earlier release exist; set what that release had, which is none if it began before 0.7.0 and otherwise mutual, or delete the claims" }}
{{- end }}
{{- $kept = dict "entrance" "direct" "maxmemory" "none" "servers" $servers }}
{{- end }}

{{- range $key, $value := dict "found" $found "named" $named "chosen" (merge dict $named $kept $defaults) "isRolling" $isRolling "earlier" $earlier }}
{{- $_ := set $ $key $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* A value as Redis writes it. YAML has made a boolean of yes, and a float of a number. */}}
{{- define "primacy.word" -}}
{{- if kindIs "bool" . }}{{ ternary "yes" "no" . }}
{{- else if kindIs "string" . }}{{ . }}
{{- else if not (kindIs "invalid" .) }}{{ int64 . }}
{{- end }}
{{- end }}

{{/* The pattern of a line of groups.toml or redis.conf with this key. Its group is the value. */}}
{{- define "primacy.line" -}}
(?mi)^[ \t]*["']?{{ . }}["']?[ \t=]+["']?(\w+).*$
{{- end }}

{{/* What .settings and .config say, as JSON. */}}
{{- define "primacy.readLines" -}}
{{- $said := dict }}
{{- range $key, $text := dict "durability" .settings "users" .settings "entrance" .settings "rewind" .settings "fence" .settings "appendonly" .config "maxmemory" .config }}
{{- $line := include "primacy.line" $key }}
{{- range regexFindAll $line ($text | default "") -1 }}
{{- $_ := set $said $key (regexReplaceAll $line . "${1}" | lower) }}
{{- end }}
{{- end }}
{{- with $said.rewind }}{{ $_ := set $said "rewind" (eq . "true" | ternary "yes" "no") }}{{ end }}
{{- if eq (get $said "fence") "none" }}{{ $_ := merge $said (dict "durability" "async" "rewind" "no") }}{{ end }}
{{- omit $said "fence" | toJson }}
{{- end }}

{{/* .text without the lines of those .keys that have a value of their own in .redis. */}}
{{- define "primacy.remainingLines" -}}
{{- $text := .text | default "" }}
{{- range .keys }}
{{- if include "primacy.word" (get $.redis .) }}{{ $text = regexReplaceAll (include "primacy.line" .) $text "" }}{{ end }}
{{- end }}
{{- $text }}
{{- end }}
