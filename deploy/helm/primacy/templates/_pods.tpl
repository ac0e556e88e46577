{{/* What all pods have in common, hooks included. */}}

{{/*
The security context .key as JSON, without the entries that are null or "". Reused values of 0.4.0 lack those of values.yaml,
and get .defaults. Other values do not, because Helm has removed their nulls.
*/}}
{{- define "primacy.security" -}}
{{- $values := .root.Values }}
{{- $isReused := not (and (hasKey $values "nameOverride") (hasKey $values "fullnameOverride")) }}
{{- $context := ternary .defaults dict $isReused }}
{{- range $key, $value := get $values .key | default dict }}
{{- $_ := set $context $key $value }}
{{- if has $value (list nil "") }}{{ $_ := unset $context $key }}{{ end }}
{{- end }}
{{- toJson $context }}
{{- end }}

{{/* The image and the security context of a container. Takes .root, .image, and .version for an empty tag. */}}
{{- define "primacy.image" -}}
{{- $repository := .image.repository }}
{{- $registry := (.root.Values.global).imageRegistry | default .image.registry }}
{{- if and $registry (not (regexMatch "^[^/]*[.:][^/]*/" $repository)) }}
{{- $repository = printf "%s/%s" $registry (trimPrefix "localhost/" $repository) }}
{{- end }}
{{- $defaults := dict "readOnlyRootFilesystem" true "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) -}}
image: {{ printf "%s:%v" $repository (.image.tag | default .version) | quote }}
imagePullPolicy: {{ .image.pullPolicy | default "IfNotPresent" }}
securityContext: {{ include "primacy.security" (dict "root" .root "key" "securityContext" "defaults" $defaults) }}
{{- end }}

{{- define "primacy.nodeImage" -}}
{{ include "primacy.image" (dict "root" . "image" .Values.image "version" .Chart.AppVersion) }}
{{- end }}

{{- define "primacy.redisImage" -}}
{{ include "primacy.image" (dict "root" . "image" .Values.redis.image "version" "latest") }}
{{- end }}

{{/* Resources as JSON. A limit lowers a request, because the user may not have seen its default. */}}
{{- define "primacy.resources" -}}
{{- $resources := deepCopy (. | default dict) }}
{{- range $key, $limit := $resources.limits }}
{{- with and $limit (get ($resources.requests | default dict) $key) }}
{{- if gt (include "primacy.quantity" . | float64) (include "primacy.quantity" $limit | float64) }}
{{- $_ := set $resources.requests $key $limit }}
{{- end }}
{{- end }}
{{- end }}
{{- toJson $resources }}
{{- end }}

{{/* The value env as a JSON list. */}}
{{- define "primacy.env" -}}
{{- $env := list }}
{{- range $key, $value := .Values.env }}
{{- $env = append $env (dict "name" $key "value" (ternary $value (toJson $value) (kindIs "string" $value))) }}
{{- end }}
{{- toJson $env }}
{{- end }}

{{/* Empty for the default one. */}}
{{- define "primacy.serviceAccount" -}}
{{- with .Values.serviceAccount }}{{ .name | default (ternary "" (include "primacy.name" $) (not .create)) }}{{ end }}
{{- end }}

{{- define "primacy.pod" -}}
{{- $defaults := dict "runAsNonRoot" true "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001 }}
{{- $_ := merge $defaults (dict "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault")) }}
{{- $secrets := list }}
{{- range concat (.Values.imagePullSecrets | default list) ((.Values.global).imagePullSecrets | default list) }}
{{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) }}
{{- end -}}
enableServiceLinks: false
securityContext: {{ include "primacy.security" (dict "root" . "key" "podSecurityContext" "defaults" $defaults) }}
imagePullSecrets: {{ uniq $secrets | toJson }}
{{- include "primacy.given" (pick .Values "nodeSelector" "tolerations" "priorityClassName" "runtimeClassName" "schedulerName" "dnsConfig") }}
{{- end }}

{{/* The labels of a hook's pod. No Service, budget or anti-affinity may take it for a node. */}}
{{- define "primacy.hookLabels" -}}
{{- $own := dict "app.kubernetes.io/name" "primacy-hook" "app.kubernetes.io/instance" .Release.Name }}
{{- merge $own ((.Values.hooks).podLabels | default dict) (.Values.podLabels | default dict) (include "primacy.labels" . | fromYaml) | toJson }}
{{- end }}

{{/* Further lines below the annotations of a hook's pod. */}}
{{- define "primacy.hookAnnotations" -}}
{{ with (.Values.hooks).podAnnotations }}{{ toYaml . }}{{ end }}
{{- end }}

{{- define "primacy.hookResources" -}}
{{ (.Values.hooks).resources | default .Values.resources | include "primacy.resources" }}
{{- end }}

{{/* The spec of a hook's pod. It may run before the chart has created its service account. */}}
{{- define "primacy.hookPod" -}}
{{ include "primacy.pod" . }}
restartPolicy: Never
automountServiceAccountToken: false
{{- $affinity := pick (.Values.affinity | default dict) "nodeAffinity" }}
{{- /* A claim may be attached to the node of a site's pod. That is no requirement, because no such pod may run. */}}
{{- range .Values.extraVolumes }}
{{- if .persistentVolumeClaim }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "primacy.selector" $ | fromYaml)) }}
{{- $_ := set $affinity "podAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term))) }}
{{- end }}
{{- end }}
{{- include "primacy.given" (dict "affinity" $affinity) }}
{{- with include "primacy.serviceAccount" . }}
{{- if or (not $.Values.serviceAccount.create) (lookup "v1" "ServiceAccount" $.Release.Namespace .) }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "primacy.budgetSelector" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default "primacy" | trunc 56 }}-budget
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* For a pod that asks the nodes: the certificate of this release's first node, as a JSON list of volumes. */}}
{{- define "primacy.identityVolumes" -}}
{{- $id := (include "primacy.localNodes" . | fromJsonArray | first).id }}
{{- $stem := ternary "tls" (print "node-" $id) (eq .Values.tls.source "certManager") }}
{{- $name := ternary (printf "%s-node-%s" (include "primacy.name" .) $id) (include "primacy.secret" .) (eq $stem "tls") }}
{{- $items := list }}
{{- range $path, $key := dict "ca.crt" "ca.crt" "tls.crt" (print $stem ".crt") "tls.key" (print $stem ".key") }}
{{- $items = append $items (dict "key" $key "path" $path) }}
{{- end }}
{{- $volume := dict "name" "identity" "secret" (dict "secretName" $name "defaultMode" 0440 "items" $items) }}
{{- ternary list (list $volume) (eq .Values.tls.source "none") | toJson }}
{{- end }}

{{/* The container of such a pod, without its name and its arguments. */}}
{{- define "primacy.command" -}}
{{- $endpoints := list }}
{{- range concat (include "primacy.localNodes" . | fromJsonArray) (include "primacy.nodes" . | fromJsonArray) }}
{{- $endpoints = append $endpoints (print .authority ":7101") }}
{{- end -}}
{{ include "primacy.nodeImage" . }}
terminationMessagePolicy: FallbackToLogsOnError
resources: {{ include "primacy.hookResources" . }}
env:
  - {name: PRIMACY_ENDPOINTS, value: {{ uniq $endpoints | join "," | quote }}}
  {{- if ne .Values.tls.source "none" }}
  - {name: PRIMACY_CA_FILE, value: /identity/ca.crt}
  - {name: PRIMACY_CERT_FILE, value: /identity/tls.crt}
  - {name: PRIMACY_KEY_FILE, value: /identity/tls.key}
volumeMounts: [{name: identity, mountPath: /identity, readOnly: true}]
  {{- end }}
{{- end }}

{{/* The arguments of the command that waits until a pod can be spared, as a JSON list. */}}
{{- define "primacy.waitForWhole" -}}
{{ ternary (list "wait" .Values.redis.group "--for=whole") (list "wait" "--for=nodes") .Values.redis.enabled | toJson }}
{{- end }}

{{/* Changes when the pods of the sites do. Empty without a cluster. */}}
{{- define "primacy.podsDigest" -}}
{{- if include "primacy.canLookUp" . }}
{{- (include (print .Template.BasePath "/statefulset.yaml") . | fromYaml).spec.template | toJson | sha256sum }}
{{- end }}
{{- end }}
