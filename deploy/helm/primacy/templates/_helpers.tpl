{{- define "primacy.name" -}}
{{- ternary .Release.Name (printf "%s-primacy" .Release.Name) (contains "primacy" .Release.Name) | trunc 50 | trimSuffix "-" }}
{{- end }}

{{- define "primacy.selector" -}}
app.kubernetes.io/name: primacy
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "primacy.labels" -}}
{{ include "primacy.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "primacy.secret" -}}
{{ .Values.existingSecret | default (include "primacy.name" .) }}
{{- end }}

{{- define "primacy.image" -}}
image: {{ printf "%s:%v" .image.repository (.image.tag | default .version) | quote }}
imagePullPolicy: {{ .image.pullPolicy }}
securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
{{- end }}

{{- define "primacy.podSecurity" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
{{- end }}

{{/* The nodes as a JSON list. Each has id, site, host, and whether this release runs it. */}}
{{- define "primacy.nodes" -}}
{{- $name := include "primacy.name" . }}
{{- $nodes := list }}
{{- range $n, $site := .Values.sites }}
{{- if ne (empty $site.address) (empty $.Values.localSite) }}
{{- fail "sites: with localSite every site needs an address, and without it none may have one" }}
{{- end }}
{{- $host := $site.address | default (printf "%s-%d.%s-nodes.%s.svc.%s" $name $n $name $.Release.Namespace $.Values.clusterDomain) }}
{{- $isLocal := or (not $.Values.localSite) (eq $site.name $.Values.localSite) }}
{{- $nodes = append $nodes (dict "id" (add1 $n | toString) "site" $site.name "host" $host "isLocal" $isLocal) }}
{{- end }}
{{- if not (contains "\"isLocal\":true" (toJson $nodes)) }}
{{- fail (printf "localSite: sites has no entry with the name %s" .Values.localSite) }}
{{- end }}
{{- toJson $nodes }}
{{- end }}

{{/* The host names in the certificate of .node, as a JSON list. */}}
{{- define "primacy.certifiedHosts" -}}
{{ toJson (list (printf "node-%s.%s.primacy" .node.id .root.Values.clusterName) .node.host "localhost") }}
{{- end }}

{{/* The lines of a gate for its reads. */}}
{{- define "primacy.reads" -}}
{{- with .reads }}
reads  = {{ quote . }}
{{- end }}
{{- with .staleMax }}
stale_max = {{ quote . }}
{{- end }}
{{- with .standbyCommands }}
standby_commands = {{ toJson . }}
{{- end }}
{{- end }}

{{/* The value, or else what the release has. A release from before 0.5.0 has "ignore". */}}
{{- define "primacy.onMissedMessages" -}}
{{- $config := lookup "v1" "ConfigMap" .Release.Namespace (include "primacy.name" .) }}
{{- $kept := dig "metadata" "annotations" "onMissedMessages" "ignore" $config }}
{{- .Values.redis.onMissedMessages | default (ternary "close" $kept .Release.IsInstall) }}
{{- end }}

{{/* The same for `users`. A release from before 0.5.0 has "compare". */}}
{{- define "primacy.users" -}}
{{- $config := lookup "v1" "ConfigMap" .Release.Namespace (include "primacy.name" .) }}
{{- $kept := dig "metadata" "annotations" "users" "compare" $config }}
{{- .Values.redis.users | default (ternary "copy" $kept .Release.IsInstall) }}
{{- end }}

{{/* The line of a gate for on_missed_messages. "ignore" has none, because 0.4.0 refuses the key. */}}
{{- define "primacy.subscribers" -}}
{{- if eq . "close" }}
on_missed_messages = "close"
{{- end }}
{{- end }}

{{- define "primacy.nodeToml" -}}
[node]
data_dir    = "/var/lib/primacy"
listen      = "0.0.0.0:7101"
witness     = "0.0.0.0:7102"
http        = "0.0.0.0:7103"
sentinel    = "0.0.0.0:26379"
rejoin      = {{ quote .Values.rejoin }}
groups_file = "groups.toml"

[cluster]
name    = {{ quote .Values.clusterName }}
profile = {{ quote .Values.profile }}
{{- range include "primacy.nodes" . | fromJsonArray }}
[[cluster.peer]]
id      = {{ .id }}
site    = {{ quote .site }}
address = "{{ .host }}:7101"
{{- end }}
{{- if ne .Values.tls.source "none" }}

[tls]
ca_file   = "/etc/primacy/secret/ca.crt"
cert_file = "/etc/primacy/secret/node-{id}.crt"
key_file  = "/etc/primacy/secret/node-{id}.key"
{{- end }}

[sentinel]
tls           = false
password_file = "/etc/primacy/secret/app.password"

[redis.default]
username      = "primacy"
password_file = "/etc/primacy/secret/redis.password"
{{- if .Values.redis.enabled }}

[[gate]]
group  = {{ quote .Values.redis.group }}
listen = "0.0.0.0:6400"
{{- include "primacy.reads" .Values.redis }}
{{- include "primacy.subscribers" (include "primacy.onMissedMessages" .) }}
{{- end }}
{{- range .Values.gates }}

[[gate]]
group  = {{ quote .group }}
listen = "0.0.0.0:{{ int .port }}"
{{- include "primacy.reads" . }}
{{- include "primacy.subscribers" (.onMissedMessages | default "ignore") }}
{{- with .brokerPorts }}
ports    = {{ quote . }}
announce = "{host}"
{{- end }}
{{- end }}

{{ .Values.nodeToml }}
{{- end }}

{{- define "primacy.members" -}}
{{- range include "primacy.nodes" . | fromJsonArray }}
[[redis.member]]
name     = {{ quote .site }}
site     = {{ quote .site }}
address  = "{{ .host }}:6379"
priority = {{ ternary 100 50 (eq .id "1") }}
{{- end }}
{{- end }}

{{- define "primacy.groupsToml" -}}
{{- if .Values.redis.enabled }}
[[redis]]
name = {{ quote .Values.redis.group }}
{{- if and (eq (include "primacy.users" .) "copy") (not (regexMatch `(?m)^\s*users\s*=` .Values.redis.settings)) }}
users = "copy"
{{- end }}
{{- .Values.redis.settings | nindent 0 }}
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
