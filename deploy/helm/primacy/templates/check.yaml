{{- /*
Two pods try the new files before an installation or an upgrade: one node.toml and groups.toml, the other redis.conf with a real server.
The upgrade may be about to create the Secrets, so these pods make passwords and a certificate of their own.
*/}}
{{- if ne (toString (.Values.check).enabled) "false" }}
{{- $node := include "primacy.localNodes" . | fromJsonArray | first }}
{{- /* A parent chart may be about to create what any pod needs, such as the Secret of a registry. */}}
{{- $events := ternary "pre-upgrade" "pre-install,pre-upgrade" (contains "/charts/" .Template.BasePath) }}
{{- /* The chart alone writes the sections of the backup, and they need its Secret. */}}
{{- $files := dict "node.toml" (include "primacy.nodeToml" . | replace (include "primacy.backupToml" .) "") "groups.toml" (include "primacy.groupsToml" .) }}
{{- $pods := list "check" }}
{{- if include "primacy.hasServer" . }}
{{- $pods = append $pods "check-redis" }}
{{- $_ := set $files "redis.conf" (include "primacy.redisConf" .) }}
{{- end }}
{{- $standIns := dict `(secret|tls)/ca\.crt` "/run/primacy/certs/ca.crt" }}
{{- $_ := set $standIns `(secret/node-\{id\}|tls/tls)\.` (printf "/run/primacy/certs/node-%s." $node.id) }}
{{- $_ := set $standIns `(secret/(redis|app)\.password|users/[-.\w]+)` "/etc/primacy/config/password" }}

{{- $env := list (dict "name" "PRIMACY_ID" "value" $node.id) }}
{{- $env = append $env (dict "name" "POD_IP" "valueFrom" (dict "fieldRef" (dict "fieldPath" "status.podIP"))) }}
{{- $env = concat $env (include "primacy.env" . | fromJsonArray) }}
{{- $extraVolumes := include "primacy.hookVolumes" . | fromJsonArray }}
{{- $mounts := .Values.extraVolumeMounts | default list }}
{{- range $name, $path := dict "config" "/etc/primacy/config" "run" "/run/primacy" "data" "/data" }}
{{- $mounts = append $mounts (dict "name" $name "mountPath" $path) }}
{{- end }}
{{- $shared := printf "resources: %s\nenv: %s" (include "primacy.hookResources" .) (toJson $env) }}
{{- $extra := compact (list (and .Values.extraSecret (dict "name" "extra" "mountPath" "/etc/primacy/extra"))) }}
{{- $extra = append $extra (dict "name" "primacy-login" "mountPath" "/etc/primacy/login") }}
{{- $primacy := printf "%s\n%s\nvolumeMounts: %s" (include "primacy.nodeImage" .) $shared (concat $mounts $extra | toJson) }}
{{- $config := "--config=/etc/primacy/config/node.toml" }}
{{- $groups := "--file=/etc/primacy/config/groups.toml" }}
{{- /* A server that has only TLS gets a plain port besides. */}}
{{- $port := ternary (list "--port" "6378") list (not (empty (include "primacy.hasTlsServers" .))) }}

{{- /* The running group tells the size of its data. A certificate may have either name of the Service. */}}
{{- $name := include "primacy.name" . }}
{{- $service := printf "%s.%s.svc.%s" $name .Release.Namespace .Values.clusterDomain }}
{{- $running := list "--login-dir=/etc/primacy/login" }}
{{- if include "primacy.hasPlainGate" . }}
{{- $running = append $running (printf "--gates=%s:%d" $service (int .Values.service.port)) }}
{{- end }}
{{- range and .Values.tls.enabled (list $service $name) | default list }}
{{- $running = append $running (printf "--gates=rediss://%s:%d" . ($.Values.service.tlsPort | default $.Values.service.port | int)) }}
{{- end }}
{{- with include "primacy.limitMiB" . }}{{ $running = append $running (print "--limit-mib=" .) }}{{ end }}

{{- range $weight, $pod := $pods }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "primacy.name" $ }}-{{ $pod }}
  labels: {{ include "primacy.hookLabels" $ }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-weight: {{ quote $weight }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
    {{- range $file, $text := $files }}
    {{- range $pattern, $standIn := $standIns }}
    {{- $text = regexReplaceAllLiteral (print "/etc/primacy/" $pattern) $text $standIn }}
    {{- end }}
    primacy/{{ $file }}: {{ quote $text }}
    {{- end }}
    {{- /* Without nodeToml, so that no mistake in that fails an init container, whose log Helm does not print. */}}
    primacy/names.toml: {{ get $files "node.toml" | splitList "\n[sentinel]" | first | quote }}
    {{- include "primacy.hookAnnotations" $ | nindent 4 }}
spec:
  {{- include "primacy.hookPod" $ | nindent 2 }}
  shareProcessNamespace: true
  volumes:
    - name: config
      downwardAPI:
        defaultMode: 0440
        items:
          - {path: password, fieldRef: {fieldPath: metadata.uid}}
          {{- range append (keys $files | sortAlpha) "names.toml" }}
          - {path: {{ . }}, fieldRef: {fieldPath: "metadata.annotations['primacy/{{ . }}']"}}
          {{- end }}
    - name: primacy-login
      projected:
        defaultMode: 0440
        sources:
          - secret: {name: {{ include "primacy.secret" $ | quote }}, optional: true, items: [{key: app.password, path: app.password}]}
          {{- range include "primacy.tlsVolume" $ | fromYamlArray }}
          - secret: {name: {{ quote .secret.secretName }}, optional: true, items: {{ toJson .secret.items }}}
          {{- end }}
    {{- /* extraInitContainers may name any volume of a site's pod. */}}
    {{- range list "run" "data" "secret" "tls" "users" }}
    {{- if not (contains (printf "\"name\":%q" .) (toJson $extraVolumes)) }}
    - {name: {{ . }}, emptyDir: {}}
    {{- end }}
    {{- end }}
    {{- with $.Values.extraSecret }}
    - {name: extra, secret: {secretName: {{ quote . }}, defaultMode: 0440, optional: true}}
    {{- end }}
    {{- range $extraVolumes }}
    - {{ toJson . }}
    {{- end }}
  initContainers:
    {{- /* They may put a module into a volume of the server. */}}
    {{- with and $.Values.extraVolumeMounts $.Values.extraInitContainers }}{{ toYaml . | nindent 4 }}{{ end }}
    - name: authority
      args: [cert, create-ca, --dir=/run/primacy/certs]
      {{- $primacy | nindent 6 }}
    - name: certificate
      args: [cert, create-node, --dir=/run/primacy/certs, --config=/etc/primacy/config/names.toml]
      {{- $primacy | nindent 6 }}
  {{- if eq $pod "check" }}
  containers:
    - name: check
      args: [check, {{ $config }}, {{ $groups }}]
      terminationMessagePolicy: FallbackToLogsOnError
      {{- $primacy | nindent 6 }}
  {{- else }}
    - name: redis-conf
      args:
        - redis-conf
        - {{ $config }}
        - {{ $groups }}
        - --group={{ $.Values.redis.group }}
        - --member={{ $node.member }}
        - --app-password-file=/etc/primacy/config/password
        - --write=/run/primacy/primacy.conf
      {{- $primacy | nindent 6 }}
  containers:
    - name: redis
      {{- $shell := ternary list (list "sh" "-c" `exec "$0" "$@"`) (empty (include "primacy.isSupervised" $)) }}
      command: {{ concat $shell (list "redis-server" "/etc/primacy/config/redis.conf" "--dir" "/data" "--pidfile" "/data/trial.pid") $port | toJson }}
      terminationMessagePolicy: FallbackToLogsOnError
      {{- include "primacy.redisImage" $ | nindent 6 }}
      {{- $shared | nindent 6 }}
      volumeMounts: {{ toJson $mounts }}
    - name: check
      args: {{ concat (list "redis-try" $.Values.redis.group $config "--host=$(POD_IP)" "--pid-file=/data/trial.pid" "--timeout=20s") $port $running | toJson }}
      terminationMessagePolicy: FallbackToLogsOnError
      {{- $primacy | nindent 6 }}
  {{- end }}
{{- end }}
{{- end }}
