{{- $name := include "primacy.name" . }}
{{- $local := include "primacy.localNodes" . | fromJsonArray }}
{{- /* The node of this release, if it has only one. */}}
{{- $own := and .Values.localSite (first $local) | default dict }}
{{- $hasServer := include "primacy.hasServer" . }}
{{- $isSupervised := include "primacy.isSupervised" . }}
{{- $image := include "primacy.nodeImage" . }}
{{- $config := "/etc/primacy/config/node.toml" }}
{{- $env := list (dict "name" "PRIMACY_AS_NODE" "value" $config) (dict "name" "PRIMACY_ID" "value" ($own.id | default "")) }}
{{- $extraEnv := include "primacy.env" . | fromJsonArray }}
{{- $env = concat $env $extraEnv }}
{{- $tlsVolume := include "primacy.tlsVolume" . }}
{{- $backupSecret := include "primacy.backupSecret" . }}
{{- $usersSecret := tpl ((.Values.auth).usersExistingSecret | default "") . }}
{{- with (.Values.auth).aclUsers }}
{{- if .default }}
{{- fail "auth.aclUsers.default: this user has app.password of the chart's Secret; remove the entry" }}
{{- else if not $usersSecret }}
{{- fail "auth.usersExistingSecret: it is empty; name the Secret with the passwords of auth.aclUsers" }}
{{- end }}
{{- end }}
{{- /* The node reads the files of the server, so both have them at the same paths. */}}
{{- $shared := .Values.extraVolumeMounts | default list }}
{{- range compact (list "config" (and $tlsVolume "tls")) }}
{{- $shared = append $shared (dict "name" . "mountPath" (print "/etc/primacy/" .) "readOnly" true) }}
{{- end }}
{{- $mounts := append $shared (dict "name" "run" "mountPath" "/run/primacy") }}
{{- range compact (list "secret" (and .Values.extraSecret "extra") (and $usersSecret "users") (and $backupSecret "backup")) }}
{{- $mounts = append $mounts (dict "name" . "mountPath" (print "/etc/primacy/" .) "readOnly" true) }}
{{- end }}
{{- $backupClaim := and $backupSecret .Values.backup.existingClaim }}
{{- if $backupClaim }}
{{- $mounts = append $mounts (dict "name" "backup-store" "mountPath" "/backup") }}
{{- end }}
{{- $redisMounts := append $shared (dict "name" "run" "mountPath" "/run/primacy" "readOnly" true) }}
{{- $redisMounts = append $redisMounts (dict "name" "data" "mountPath" "/data" "subPath" "redis") }}
{{- if $isSupervised }}
{{- $redisMounts = append $redisMounts (dict "name" "primacy-server" "mountPath" "/run/server") }}
{{- $mounts = append $mounts (dict "name" "primacy-server" "mountPath" "/run/server" "readOnly" true) }}
{{- end }}
{{- $selector := include "primacy.selector" . | fromYaml }}
{{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- $apart := $affinity.podAntiAffinity | default dict }}
{{- $_ := set $apart $required (prepend (get $apart $required | default list) (dict "topologyKey" .Values.topologyKey "labelSelector" (dict "matchLabels" $selector))) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "primacy.labels" . | nindent 4 }}
  annotations: {{ .Values.workloadAnnotations | default dict | toJson }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ len $local }}
  # No pod is ready before a majority runs.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "primacy.selector" . | nindent 6 }}
  {{- with .Values.persistence.retentionPolicy }}
  persistentVolumeClaimRetentionPolicy: {{ toJson . }}
  {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- include "primacy.given" (pick .Values.persistence "labels" "annotations") | indent 8 }}
      spec:
        accessModes: {{ .Values.persistence.accessModes | default (list "ReadWriteOnce") | toJson }}
        {{- with .Values.persistence.storageClassName }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ include "primacy.templateSize" . | quote }}}}
  template:
    metadata:
      labels: {{ merge dict $selector (.Values.podLabels | default dict) (.Values.commonLabels | default dict) | toJson }}
      annotations:
        # A container restarts with the files that its pod began with. The nodes apply groups.toml without a restart.
        primacy/node.toml: |
          {{- include "primacy.nodeToml" . | trim | nindent 10 }}
        primacy/redis.conf: |
          {{- include "primacy.redisConf" . | nindent 10 }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "primacy.pod" . | nindent 6 }}
      serviceAccountName: {{ include "primacy.serviceAccount" . | default "default" | quote }}
      automountServiceAccountToken: {{ (.Values.serviceAccount).automount | default false }}
      # The node sees at once that the server has died, and tells a busy one from a silent one.
      shareProcessNamespace: true
      {{- if and .Values.localSite (not (include "primacy.isIp" (first $local).host)) }}
      # For the same reason the address of this site leads into the pod, not to the load balancer.
      hostAliases: [{ip: 127.0.0.1, hostnames: [{{ quote (first $local).host }}]}]
      {{- end }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default 120 | int }}
      affinity: {{ set $affinity "podAntiAffinity" $apart | toJson }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
      {{- end }}
      volumes:
        - {name: run, emptyDir: {medium: Memory}}
        {{- if $isSupervised }}
        - {name: primacy-server, emptyDir: {medium: Memory}}
        {{- end }}
        - name: config
          projected:
            sources:
              - configMap:
                  name: {{ $name }}
                  items:
                    {{- range list "groups.toml" "members.toml" "peers.toml" }}
                    - {key: {{ . }}, path: {{ . }}}
                    {{- end }}
              - downwardAPI:
                  items:
                    {{- range list "node.toml" "redis.conf" }}
                    - {path: {{ . }}, fieldRef: {apiVersion: v1, fieldPath: "metadata.annotations['primacy/{{ . }}']"}}
                    {{- end }}
        - name: secret
          projected:
            defaultMode: 0440
            sources:
              {{- include "primacy.passwordSources" . | nindent 14 }}
              {{- if eq .Values.tls.source "secret" }}
              - secret:
                  name: {{ include "primacy.secret" . }}
                  items:
                    - {key: ca.crt, path: ca.crt}
                    {{- range $local }}
                    - {key: node-{{ .id }}.crt, path: node-{{ .id }}.crt}
                    - {key: node-{{ .id }}.key, path: node-{{ .id }}.key}
                    {{- end }}
              {{- end }}
              {{- if eq .Values.tls.source "certManager" }}
              {{- range $n, $node := $local }}
              - secret:
                  name: {{ $name }}-node-{{ .id }}
                  items:
                    - {key: tls.crt, path: node-{{ .id }}.crt}
                    - {key: tls.key, path: node-{{ .id }}.key}
                    {{- if eq $n 0 }}
                    - {key: ca.crt, path: ca.crt}
                    {{- end }}
              {{- end }}
              {{- end }}
        {{- with .Values.extraSecret }}
        - {name: extra, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- with $backupSecret }}
        - {name: backup, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- with $backupClaim }}
        - {name: backup-store, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
        {{- with $usersSecret }}
        - {name: users, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- $tlsVolume | nindent 8 }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- if or $hasServer .Values.extraInitContainers $backupSecret }}
      initContainers:
        {{- with .Values.extraInitContainers }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- end }}
      {{- if $backupSecret }}
        - name: scratch-password
          {{- include "primacy.redisImage" . | nindent 10 }}
          command:
            - sh
            - -c
            - umask 027; [ -s "$0" ] || od -An -v -N32 -tx1 /dev/urandom | tr -d ' \n' >"$0"
            - /run/primacy/scratch.password
          resources: {{ .Values.initResources | default .Values.resources | include "primacy.resources" }}
          volumeMounts: [{name: run, mountPath: /run/primacy}]
      {{- end }}
      {{- if $hasServer }}
        - name: redis-conf
          {{- $image | nindent 10 }}
          args:
            - redis-conf
            - --config={{ $config }}
            - --file=/etc/primacy/config/members.toml
            - --app-password-file=/etc/primacy/secret/app.password
            - --write=/run/primacy/primacy.conf
            {{- with $own.member }}
            - --member={{ . }}
            {{- end }}
          env: {{ toJson $env }}
          resources: {{ .Values.initResources | default .Values.resources | include "primacy.resources" }}
          volumeMounts: {{ toJson $mounts }}
        # A server that starts with its first append-only file would ignore its snapshot.
        - name: redis-prepare
          {{- $image | nindent 10 }}
          args: [redis-prepare, /etc/primacy/config/redis.conf{{ if $isSupervised }}, --error-file=/run/server/unprepared{{ end }}]
          resources: {{ .Values.initResources | default .Values.resources | include "primacy.resources" }}
          volumeMounts: {{ toJson $redisMounts }}
        # A sidecar stops after the node, which has moved the primary away by then.
        - name: redis
          restartPolicy: Always
          {{- include "primacy.redisImage" . | nindent 10 }}
          {{- /* Kubernetes would make one dollar sign of two. */}}
          {{- $supervisor := and $isSupervised (list "sh" "-c" (.Files.Get "files/supervise.sh" | replace "$" "$$") "supervise") | default list }}
          command: {{ concat $supervisor (list "redis-server" "/etc/primacy/config/redis.conf") | toJson }}
          resources: {{ include "primacy.resources" .Values.redis.resources }}
          env: {{ toJson $extraEnv }}
          volumeMounts: {{ toJson $redisMounts }}
      {{- end }}
      containers:
        - name: node
          {{- $image | nindent 10 }}
          args: [serve, --config={{ $config }}]
          env: {{ toJson $env }}
          ports:
            - {name: grpc, containerPort: 7101}
            - {name: http, containerPort: 7103}
            {{- if and $hasServer $tlsVolume }}
            - {name: gate-tls, containerPort: {{ ternary 6400 6380 (not .Values.tls.enabled) }}}
            {{- end }}
          resources: {{ include "primacy.resources" .Values.resources }}
          {{- $directory := ternary "node" (print "node-" $own.id) (empty $own.generation) }}
          volumeMounts: {{ toJson (append $mounts (dict "name" "data" "mountPath" "/var/lib/primacy" "subPath" $directory)) }}
          {{- $inSync := ternary "/readyz" (print "/ready/" .Values.redis.group (and $own.member (print "?member=" $own.member) | default "")) (empty $hasServer) }}
          # A rollout waits for this. A full copy may take any time.
          startupProbe:
            httpGet: {path: {{ quote $inSync }}, port: http}
            periodSeconds: 1
            failureThreshold: 2000000000
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            {{- merge dict (.Values.livenessProbe | default dict) (dict "timeoutSeconds" 5 "failureThreshold" 6) | toYaml | nindent 12 }}
          readinessProbe:
            httpGet: {path: /gate, port: http}
            {{- merge dict (.Values.readinessProbe | default dict) (dict "periodSeconds" 1 "failureThreshold" 3) | toYaml | nindent 12 }}
          {{- if $hasServer }}
          lifecycle:
            preStop:
              exec:
                command: [primacy, switchover, {{ quote .Values.redis.group }}, {{ with $own.member }}--from={{ . }}{{ else }}--from-node{{ end }}, --reason=the pod stops]
          {{- end }}
        {{- if $backupSecret }}
        {{- $scratch := .Values.backup.scratch | default dict }}
        # The image of the node has no server. The loop keeps the pod ready when this one ends.
        - name: scratch
          {{- include "primacy.redisImage" . | nindent 10 }}
          command:
            - sh
            - -c
            - |
              trap 'kill $!; exit' TERM
              while sleep 1; do
                sed 's/^/requirepass /' /run/primacy/scratch.password |
                  redis-server - --bind 127.0.0.1 --port 6390 --save '' --enable-debug-command local "$@" &
                wait
              done
            - scratch
          args: {{ $scratch.args | default list | toJson }}
          {{- $ofRedis := pick (.Values.redis.resources | default dict) "limits" }}
          resources: {{ merge (deepCopy ($scratch.resources | default dict)) $ofRedis | include "primacy.resources" }}
          {{- $run := dict "name" "run" "mountPath" "/run/primacy" "readOnly" true }}
          volumeMounts: {{ append (.Values.extraVolumeMounts | default list) $run | toJson }}
        {{- end }}
        {{- with .Values.extraContainers }}{{ toYaml . | nindent 8 }}{{ end }}
