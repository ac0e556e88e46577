{{- if and (not (include "primacy.canLookUp" .)) (ne (toString (.Values.check).enabled) "false") }}
{{- include "primacy.choose" . }}
{{- /* The last three are what a node of 0.6.0 makes of a missing line. Only its chart records them. */}}
{{- $assumed := merge (pick .chosen "entrance" "maxmemory" "servers") (dict "durability" "local,async" "users" "compare" "rewind" "no") }}
{{- if and (has $assumed.maxmemory (list "auto" "none")) (not ((.Values.redis.resources).limits).memory) }}
{{- $_ := set $assumed "maxmemory" "auto,none" }}
{{- end }}
{{- $secrets := and (include "primacy.checksReferences" .) (include "primacy.namedSecrets" . | fromJsonArray) | default list }}
{{- $names := list }}
{{- $needed := list }}
{{- range $secret := $secrets }}
{{- $names = append $names .name | uniq }}
{{- range .keys | default (list "*") }}{{ $needed = append $needed (printf "/secrets/%s/%s" $secret.name .) }}{{ end }}
{{- end }}
# Rendered without a cluster, as by Argo CD, the chart cannot see what the release has. This hook can.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "primacy.name" . }}-in-force
  labels: {{ include "primacy.hookLabels" . }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    {{- include "primacy.hookAnnotations" . | nindent 4 }}
spec:
  {{- include "primacy.hookPod" . | nindent 2 }}
  volumes:
    - {name: release, configMap: {name: {{ include "primacy.name" . }}, optional: true}}
    {{- range $n, $name := $names }}
    - {name: secret-{{ $n }}, secret: {secretName: {{ quote $name }}, defaultMode: 0400, optional: true}}
    {{- end }}
  containers:
    - name: compare
      {{- include "primacy.redisImage" . | nindent 6 }}
      command: [sh, -c, {{ .Files.Get "files/in-force.sh" | quote }}, in-force]
      args:
        - {{ include "primacy.fixed" . | quote }}
        - {{ include "primacy.serverTls" . }}
        {{- range $key, $word := $assumed }}
        {{- if and $.Values.redis.enabled (not (hasKey $.named $key)) }}
        - {{ $key }}={{ $word }}
        {{- end }}
        {{- end }}
      env:
        - {name: NEEDED, value: {{ join " " $needed | quote }}}
        - {name: PREVIOUS, value: {{ include "primacy.fixedWith" (dict "root" . "sites" .Values.previousSites) | quote }}}
      workingDir: /release
      terminationMessagePolicy: FallbackToLogsOnError
      resources: {{ include "primacy.hookResources" . }}
      volumeMounts:
        - {name: release, mountPath: /release}
        {{- range $n, $name := $names }}
        - {name: secret-{{ $n }}, mountPath: /secrets/{{ $name }}}
        {{- end }}
{{- end }}
