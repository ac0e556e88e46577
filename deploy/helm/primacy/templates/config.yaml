{{- $fixed := toJson (list .Values.clusterName .Values.redis.group .Values.sites .Values.localSite) }}
{{- $before := dig "metadata" "annotations" "fixed" $fixed (lookup "v1" "ConfigMap" .Release.Namespace (include "primacy.name" .)) }}
{{- if ne $before $fixed }}
{{- fail (printf "clusterName, redis.group, sites and localSite cannot change; they were %s" $before) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  annotations:
    fixed: {{ quote $fixed }}
    onMissedMessages: {{ include "primacy.onMissedMessages" . }}
    users: {{ include "primacy.users" . }}
  name: {{ include "primacy.name" . }}
  labels: {{- include "primacy.labels" . | nindent 4 }}
data:
  node.toml: |
    {{- include "primacy.nodeToml" . | nindent 4 }}
  groups.toml: |
    {{- include "primacy.groupsToml" . | trim | nindent 4 }}
  # For redis-conf, so that no mistake in groups.toml keeps a pod from starting.
  members.toml: |
    [[redis]]
    name = {{ quote .Values.redis.group }}
    {{- include "primacy.members" . | trim | nindent 4 }}
  redis.conf: |
    dir /data
    {{- .Values.redis.config | nindent 4 }}
    include /run/primacy/primacy.conf
