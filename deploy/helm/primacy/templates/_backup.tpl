{{/* The name of the Secret of the backup. Empty without a backup, and on an arbiter. */}}
{{- define "primacy.backupSecret" -}}
{{- with and (not (include "primacy.isArbiter" .)) .Values.backup }}
{{- if and .url .existingClaim }}
{{- fail "backup: it has both url and existingClaim; remove one" }}
{{- else if or .url .existingClaim }}
{{- tpl (required "backup.existingSecret: it is empty; name a Secret with the backup.key of `primacy backup key`" .existingSecret) $ }}
{{- else if .existingSecret }}
{{- fail "backup: it has a Secret, but no store; set backup.url or backup.existingClaim" }}
{{- end }}
{{- end }}
{{- end }}

{{/* Its sections of node.toml. */}}
{{- define "primacy.backupToml" -}}
{{- if include "primacy.backupSecret" . }}
{{- $store := dict "url" (.Values.backup.url | default "/backup") "prune" (ne (toString .Values.backup.prune) "false") }}
{{- if .Values.backup.readOnly }}{{ $_ := set $store "read_only" true }}{{ end }}
{{- if .Values.backup.url }}{{ $_ := set $store "credentials_file" "/etc/primacy/backup/s3.toml" }}{{ end }}
{{- include "primacy.table" (list . "backup.stores.default" $store) }}
{{- include "primacy.table" (list . "backup.keys.default" (dict "file" "/etc/primacy/backup/backup.key")) }}
{{- include "primacy.table" (list . "backup.scratch" (dict "address" "127.0.0.1:6390" "password_file" "/run/primacy/scratch.password")) }}
{{- end }}
{{- end }}

{{/* Its keys of the group. */}}
{{- define "primacy.backupKeys" -}}
{{- if or (.Values.backup).url (.Values.backup).existingClaim }}
backup_store = "default"
{{- range $key, $value := pick .Values.backup "retention" "test" }}
backup_{{ $key }} = {{ quote $value }}
{{- end }}
{{- end }}
{{- end }}
