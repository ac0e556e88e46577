{{/* Kubernetes refuses any change of a StatefulSet's claim template. So that keeps its size, and the claims grow. */}}

{{- define "primacy.templateSize" -}}
{{- $size := .Values.persistence.initialSize | default .Values.persistence.size }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "primacy.name" .) }}
{{- range and (not (include "primacy.isBlank" .)) ($set.spec).volumeClaimTemplates | default list }}
{{- $size = .spec.resources.requests.storage }}
{{- $has := merge (pick .metadata "labels" "annotations") (pick .spec "storageClassName" "accessModes") }}
{{- $wanted := merge dict $.Values.persistence (dict "accessModes" (list "ReadWriteOnce")) }}
{{- range list "labels" "annotations" "storageClassName" "accessModes" }}
{{- if and (get $wanted .) (ne (get $wanted . | toJson) (get $has . | toJson)) }}
{{- fail (printf "persistence.%s: it cannot change; it was %s" . (get $has . | toJson)) }}
{{- end }}
{{- end }}
{{- end }}
{{- if lt (include "primacy.quantity" .Values.persistence.size | float64) (include "primacy.quantity" $size | float64) }}
{{- fail (printf "persistence.size: a volume cannot shrink; set %s or more" $size) }}
{{- end }}
{{- $size }}
{{- end }}

{{/* The claims that are smaller than persistence.size, or may be, as a JSON list. */}}
{{- define "primacy.smallClaims" -}}
{{- $claims := list }}
{{- $ofTemplate := include "primacy.templateSize" . }}
{{- range until (ternary (include "primacy.localNodes" . | fromJsonArray | len) 0 (empty (include "primacy.isBlank" .))) }}
{{- $claim := printf "data-%s-%d" (include "primacy.name" $) . }}
{{- $size := dig "spec" "resources" "requests" "storage" $ofTemplate (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim) }}
{{- if lt (include "primacy.quantity" $size | float64) (include "primacy.quantity" $.Values.persistence.size | float64) }}
{{- $claims = append $claims $claim }}
{{- end }}
{{- end }}
{{- toJson $claims }}
{{- end }}

{{- define "primacy.claimPatch" -}}
{"spec":{"resources":{"requests":{"storage":{{ quote .Values.persistence.size }}}}}}
{{- end }}
