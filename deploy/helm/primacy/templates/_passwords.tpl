{{/* "true" if lookup reaches a cluster. There even an empty list has fields. */}}
{{- define "primacy.canLookUp" -}}
{{- if lookup "v1" "ConfigMap" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/* The sources of a projected volume. The kubelet adds and removes the old passwords while the pod runs. */}}
{{- define "primacy.passwordSources" -}}
- secret:
    name: {{ include "primacy.secret" . }}
    items:
      - {key: redis.password, path: redis.password}
      - {key: app.password, path: app.password}
- secret:
    name: {{ include "primacy.secret" . }}
    optional: true
    items:
      - {key: redis.password.old, path: redis.password.old}
      - {key: app.password.old, path: app.password.old}
{{- end }}

{{/* The section of node.toml with which the nodes follow the Secrets. */}}
{{- define "primacy.passwords" }}
[passwords]
{{- if .Values.redis.enabled }}
{{- $section := printf "passwords.%q" .Values.redis.group }}
[{{ $section }}]
{{- if include "primacy.hasServer" . }}
server_file = "/run/primacy/primacy.conf"
{{- end }}
[[{{ $section }}.user]]
name          = "default"
password_file = "/etc/primacy/secret/app.password"
{{- range $name, $user := (.Values.auth).aclUsers }}
[[{{ $section }}.user]]
name          = {{ quote $name }}
password_file = {{ print "/etc/primacy/users/" ($user.passwordKey | default $name) | quote }}
rules         = {{ quote $user.permissions }}
{{- end }}
{{- end }}
{{- end }}
