{{/*
The values below `redis` that an upgrade keeps. Each is the first of: its own value, a line of redis.settings or
redis.config, what the release has, and the default of a new installation.
*/}}

{{/* Adds to the root: .found, the ConfigMap of the release; .chosen; .named, what the values say; .defaults. */}}
{{- define "primacy.choose" -}}
{{- if not .chosen }}
{{- $redis := .Values.redis }}
{{- $found := lookup "v1" "ConfigMap" .Release.Namespace (include "primacy.name" .) }}
{{- $defaults := dict "durability" "site" "appendonly" "yes" "maxmemory" "auto" "users" "copy" "onMissedMessages" "close" "sentinelPrimary" "gate" "entrance" "gate" "rewind" "yes" "supervised" "yes" }}
{{- $withoutLine := dict "durability" "local" "appendonly" "no" "maxmemory" "none" "users" "compare" "onMissedMessages" "ignore" "sentinelPrimary" "server" "entrance" "direct" "rewind" "no" "supervised" "no" }}

{{- $named := include "primacy.readLines" (pick $redis "settings" "config") | fromJson }}
{{- range $key := keys $defaults }}
{{- with include "primacy.word" (get $redis $key) }}{{ $_ := set $named $key . }}{{ end }}
{{- end }}

{{- $kept := dict }}
{{- if ($found.data).chosen }}
{{- $kept = fromYaml $found.data.chosen }}
{{- else if and .Release.IsUpgrade (not (include "primacy.canLookUp" .)) }}
{{- /* The release may have begun with 0.4.0, and still have what that chart made of these values. */}}
{{- $kept = deepCopy $withoutLine }}
{{- if kindIs "invalid" $redis.settings }}{{ $_ := unset $kept "durability" }}{{ end }}
{{- if kindIs "invalid" $redis.config }}{{ $_ := unset $kept "appendonly" }}{{ end }}
{{- else if lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" (include "primacy.name" .)) }}
{{- /* The data of an uninstalled release may not fit into a derived size. */}}
{{- $kept = pick $withoutLine "maxmemory" }}
{{- end }}

{{- $isNew := not $kept }}
{{- /* Only a new installation is known to have no client that uses a server itself. */}}
{{- if or $kept (eq (get $named "sentinelPrimary") "server") }}{{ $_ := merge $kept (pick $withoutLine "entrance") }}{{ end }}
{{- if not $isNew }}{{ $_ := merge $kept (pick $withoutLine "rewind") }}{{ end }}
{{- $chosen := merge dict $named $kept $defaults }}
{{- range $key, $value := dict "found" $found "named" $named "defaults" $defaults "chosen" $chosen }}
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
