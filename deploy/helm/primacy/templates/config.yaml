{{- include "primacy.choose" . }}
{{- /* The ConfigMap has peers.toml since the chart 0.6.0. */}}
{{- $data := .found.data | default dict }}
{{- if and (hasKey $data "groups.toml") (not (hasKey $data "peers.toml")) }}
{{- fail "this chart needs a release of 0.6.0 or later; first upgrade with the chart 0.6.0 and its image" }}
{{- else if regexMatch `^0\.[456]($|[^0-9])` (toString .Values.image.tag) }}
{{- fail "image.tag: a node before 0.7.0 would misread the files of this chart; remove the value, or use the chart of that version" }}
{{- end }}
{{- $name := include "primacy.name" . }}
{{- $fixed := include "primacy.fixed" . }}
{{- include "primacy.checkSites" . }}
{{- $before := dig "metadata" "annotations" "fixed" $fixed .found | fromJsonArray }}
{{- if and (ne (toJson $before) (include "primacy.fixedWith" (dict "root" . "sites" (index $before 2)))) (not (include "primacy.isBlank" .)) }}
{{- fail (printf "clusterName, redis.group and localSite cannot change; they were %q, %q and %q" (first $before) (index $before 1) (last $before)) }}
{{- end }}
{{- with and (not (include "primacy.mayCorrectSites" .)) (include "primacy.whySitesCannotChange" .) }}{{ fail (print "sites: " .) }}{{ end }}

{{- if and .Release.IsUpgrade (not .found) }}
{{- range (lookup "v1" "ConfigMap" .Release.Namespace "").items }}
{{- $notes := .metadata.annotations | default dict }}
{{- if and $notes.fixed (eq (get $notes "meta.helm.sh/release-name") $.Release.Name) (eq ($notes.chart | default "primacy") $.Chart.Name) }}
{{- fail (printf "nameOverride and fullnameOverride cannot change, because the pods would get empty volumes; the name was %s" .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}

{{- if and .found (include "primacy.checksReferences" .) }}{{ include "primacy.checkReferences" . }}{{ end }}

{{- $tls := include "primacy.serverTls" . }}
{{- $tlsBefore := dig "data" "tls.servers" "none" .found }}
{{- if and .found .Values.redis.enabled (ne $tls $tlsBefore) (ne $tls "allow") (not (include "primacy.isBlank" .)) }}
{{- if or (eq $tlsBefore "none") (and (eq $tls "none") (ne $tlsBefore "allow")) (and .isRolling (eq $tlsBefore "allow") (ne $tls "none")) }}
{{- fail "tls.servers: the pods could not reach each other during this rollout; upgrade with tls.servers=allow first, and wait until all pods have it" }}
{{- else if and .earlier (eq $tls "mutual") }}
{{- fail (printf "tls.servers: the gates of 0.6.0 show the servers no certificate; upgrade with tls.servers=%s first, and wait until all pods are replaced" $tlsBefore) }}
{{- end }}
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
    {{- range $key, $word := merge (pick .chosen "entrance" "maxmemory") .earlier }}
    {{ $key }}: {{ quote $word }}
    {{- end }}
  fixed: {{ quote $fixed }}
  pods: {{ include "primacy.podsDigest" . | quote }}
  retiredIds: {{ include "primacy.retiredIds" . | quote }}
  tls.servers: {{ $tls }}
  groups.toml: |
    {{- include "primacy.groupsToml" . | trim | nindent 4 }}
  peers.toml: |
    {{- include "primacy.peers" . | trim | nindent 4 }}
  # For redis-conf, so that no mistake in groups.toml keeps a pod from starting.
  members.toml: |
    [[redis]]
    name = {{ quote .Values.redis.group }}
    {{- include "primacy.members" . | trim | nindent 4 }}
