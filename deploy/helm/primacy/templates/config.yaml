{{- include "primacy.choose" . }}
{{- $name := include "primacy.name" . }}
{{- $fixed := include "primacy.fixed" . }}
{{- include "primacy.checkSites" . }}
{{- $before := dig "metadata" "annotations" "fixed" $fixed .found | fromJsonArray }}
{{- if and (ne (toJson $before) (include "primacy.fixedWith" (dict "root" . "sites" (index $before 2)))) (not (include "primacy.isBlank" .)) }}
{{- fail (printf "clusterName, redis.group and localSite cannot change; they were %q, %q and %q" (first $before) (index $before 1) (last $before)) }}
{{- end }}
{{- with and (not (include "primacy.mayCorrectSites" .)) (include "primacy.whySitesCannotChange" .) }}{{ fail (print "sites: " .) }}{{ end }}
{{- if and (not (include "primacy.isCurrent" .)) (or (include "primacy.isArbiter" .) (ne (include "primacy.nodesBefore" .) (include "primacy.nodes" .))) }}
{{- fail "sites: an arbiter and a change of sites need the version 0.6.0; raise image.tag first" }}
{{- end }}

{{- if and .Release.IsUpgrade (not .found) }}
{{- range (lookup "v1" "ConfigMap" .Release.Namespace "").items }}
{{- $notes := .metadata.annotations | default dict }}
{{- if and $notes.fixed (eq (get $notes "meta.helm.sh/release-name") $.Release.Name) (eq ($notes.chart | default "primacy") $.Chart.Name) }}
{{- fail (printf "nameOverride and fullnameOverride cannot change, because the pods would get empty volumes; the name was %s" .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}

{{- if and .found (include "primacy.checksReferences" .) }}{{ include "primacy.checkReferences" . }}{{ end }}

{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $isRolling := ne (dig "status" "currentRevision" "" $set) (dig "status" "updateRevision" "" $set) }}
{{- $tls := include "primacy.serverTls" . }}
{{- $tlsBefore := dig "data" "tls.servers" "none" .found }}
{{- if and .found .Values.redis.enabled (ne $tls $tlsBefore) (ne $tls "allow") (or (ne $tlsBefore "allow") (and $isRolling (eq $tls "require"))) }}
{{- fail "tls.servers: the pods could not reach each other during this rollout; upgrade with tls.servers=allow first, and wait until all pods have it" }}
{{- end }}

{{- /* Pods have these two files in their annotations. Only those of 0.4.0 read them here, and keep theirs. */}}
{{- $files := dict "node.toml" (include "primacy.nodeToml" . | replace (include "primacy.passwords" .) "") "redis.conf" (include "primacy.redisConf" .) }}
{{- if and .found (or $isRolling (not .found.data.chosen)) }}
{{- $files = pick .found.data "node.toml" "redis.conf" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  annotations:
    fixed: {{ quote $fixed }}
    chart: {{ quote .Chart.Name }}
  name: {{ $name }}
  labels: {{- include "primacy.labels" . | nindent 4 }}
data:
  # What the next upgrade finds.
  chosen: |
    {{- range $key, $word := .chosen }}
    {{ $key }}: {{ quote $word }}
    {{- end }}
  fixed: {{ quote $fixed }}
  pods: {{ include "primacy.podsDigest" . | quote }}
  retiredIds: {{ include "primacy.retiredIds" . | quote }}
  tls.servers: {{ $tls }}
  {{- range $file, $text := $files }}
  {{ $file }}: |
    {{- trim $text | nindent 4 }}
  {{- end }}
  groups.toml: |
    {{- include "primacy.groupsToml" . | trim | nindent 4 }}
  peers.toml: |
    {{- include "primacy.peers" . | trim | nindent 4 }}
  # For redis-conf, so that no mistake in groups.toml keeps a pod from starting.
  members.toml: |
    [[redis]]
    name = {{ quote .Values.redis.group }}
    {{- include "primacy.members" . | trim | nindent 4 }}
