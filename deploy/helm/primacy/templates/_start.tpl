{{/* A release whose pods have not started (ADR 0119). */}}

{{/* Not empty if the StatefulSet exists, and none of its pods has ever been ready. Their servers are then fenced. */}}
{{- define "primacy.hasNotStarted" -}}
{{- $name := include "primacy.name" . }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $hasStarted := gt (dig "status" "readyReplicas" 0 . | int) 0 }}
{{- range until (int .spec.replicas) }}
{{- $status := dig "status" dict (lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .)) }}
{{- range $status.containerStatuses }}{{ if and (eq .name "node") .started }}{{ $hasStarted = true }}{{ end }}{{ end }}
{{- range and $status.startTime $status.conditions | default list }}
{{- $format := "2006-01-02T15:04:05Z07:00" }}
{{- $seconds := sub (toDate $format .lastTransitionTime | unixEpoch) (toDate $format $status.startTime | unixEpoch) }}
{{- if and (eq .type "Ready") (gt $seconds 2) }}{{ $hasStarted = true }}{{ end }}
{{- end }}
{{- end }}
{{- if and .spec.replicas (not $hasStarted) }}true{{ end }}
{{- end }}
{{- end }}

{{/* The claims of the StatefulSet that have never had a volume and name none to restore or to find, as a JSON list. */}}
{{- define "primacy.pendingClaims" -}}
{{- $name := include "primacy.name" . }}
{{- $pending := list }}
{{- range until (dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | int) }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .) }}
{{- if and $claim (not (pick $claim.spec "volumeName" "dataSource" "dataSourceRef" "selector")) }}{{ $pending = append $pending $claim.metadata.name }}{{ end }}
{{- end }}
{{- toJson $pending }}
{{- end }}

{{/* Not empty if no pod has had a volume yet. Then every value may change. */}}
{{- define "primacy.isBlank" -}}
{{- $replicas := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "primacy.name" .)) | int }}
{{- if and $replicas (eq (include "primacy.pendingClaims" . | fromJsonArray | len) $replicas) }}true{{ end }}
{{- end }}

{{/* Not empty if this upgrade must replace all pods at once. A rollout would wait for ever for the first one. */}}
{{- define "primacy.isStuck" -}}
{{ if or (include "primacy.isBlank" .) (and (not .Values.localSite) (include "primacy.hasNotStarted" .)) }}true{{ end }}
{{- end }}

{{/* Not empty if a hook does that. It deletes the StatefulSet, which must not take a volume with it. */}}
{{- define "primacy.replacesPods" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "primacy.name" .) }}
{{- $keepsClaims := ne (dig "spec" "persistentVolumeClaimRetentionPolicy" "whenDeleted" "Retain" $set) "Delete" }}
{{- if and (include "primacy.isStuck" .) (or $keepsClaims (include "primacy.isBlank" .)) }}true{{ end }}
{{- end }}
