{{/*
Names and labels.

`helm upgrade --reuse-values` takes the defaults of the release, and stores them again. So a release may still have the
defaults of its first chart, and in all templates a value that 0.4.0 did not have may be missing.
*/}}

{{- define "primacy.name" -}}
{{- $chart := .Values.nameOverride | default "primacy" }}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (contains $chart .Release.Name) }}
{{- .Values.fullnameOverride | default $name | trunc 50 | trimSuffix "-" }}
{{- end }}

{{- define "primacy.selector" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default "primacy" }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "primacy.labels" -}}
{{- $own := dict "app.kubernetes.io/version" .Chart.AppVersion "app.kubernetes.io/managed-by" .Release.Service }}
{{- merge (include "primacy.selector" . | fromYaml) $own (.Values.commonLabels | default dict) | toYaml }}
{{- end }}

{{/* Takes a list of the root and further labels. */}}
{{- define "primacy.labelsWith" -}}
{{ merge (include "primacy.labels" (first .) | fromYaml) (last . | default dict) | toJson }}
{{- end }}

{{- define "primacy.secret" -}}
{{ tpl (.Values.existingSecret | default "") . | default (include "primacy.name" .) }}
{{- end }}

{{/* The ports of a range such as 6401-6416, as a JSON list. */}}
{{- define "primacy.portsOf" -}}
{{ untilStep (splitList "-" . | first | int) (splitList "-" . | last | add1 | int) 1 | toJson }}
{{- end }}

{{/* Not empty for an IP address. */}}
{{- define "primacy.isIp" -}}
{{ regexFind "^[0-9.]+$|:" . }}
{{- end }}

{{/* The entries of a map that have a value, as YAML. */}}
{{- define "primacy.given" -}}
{{- range $key, $value := . }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* A quantity of Kubernetes, such as 1.5Gi, as a number. */}}
{{- define "primacy.quantity" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 }}
{{- $number := regexFind `^[0-9.]+([eE][-+]?[0-9]+)?` (toString .) }}
{{- $unit := get $units (trimPrefix $number (toString .)) }}
{{- if not (and $number $unit) }}
{{- fail (printf "%v is no quantity; write it like 512Mi or 8Gi" .) }}
{{- end }}
{{- mulf $number $unit }}
{{- end }}
