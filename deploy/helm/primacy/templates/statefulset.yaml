{{- $name := include "primacy.name" . }}
{{- $local := list }}
{{- range include "primacy.nodes" . | fromJsonArray }}
{{- if .isLocal }}{{ $local = append $local . }}{{ end }}
{{- end }}
{{- $image := include "primacy.image" (dict "image" .Values.image "version" .Chart.AppVersion) }}
{{- $config := "/etc/primacy/config/node.toml" }}
{{- $env := list (dict "name" "PRIMACY_AS_NODE" "value" $config) (dict "name" "PRIMACY_SITE" "value" .Values.localSite) }}
{{- $mounts := list (dict "name" "run" "mountPath" "/run/primacy") }}
{{- range compact (list "config" "secret" (ternary "" "extra" (empty .Values.extraSecret))) }}
{{- $mounts = append $mounts (dict "name" . "mountPath" (print "/etc/primacy/" .) "readOnly" true) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "primacy.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ len $local }}
  # No pod is ready before a majority runs.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "primacy.selector" . | nindent 6 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClassName }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ quote .Values.persistence.size }}}}
  template:
    metadata:
      labels: {{- include "primacy.selector" . | nindent 8 }}
      annotations:
        # groups.toml is not in it: the nodes apply that file without a restart.
        checksum/config: {{ print (include "primacy.nodeToml" .) .Values.redis.config | sha256sum }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "primacy.podSecurity" . | nindent 6 }}
      # The node sees at once that the server has died, and tells a busy one from a silent one.
      shareProcessNamespace: true
      {{- if and .Values.localSite (not (regexMatch "^[0-9.]+$" (first $local).host)) }}
      # For the same reason the address of this site leads into the pod, not to the load balancer.
      hostAliases: [{ip: 127.0.0.1, hostnames: [{{ quote (first $local).host }}]}]
      {{- end }}
      terminationGracePeriodSeconds: 120
      priorityClassName: {{ quote .Values.priorityClassName }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: {{ .Values.topologyKey }}
              labelSelector:
                matchLabels: {{- include "primacy.selector" . | nindent 18 }}
      volumes:
        - {name: run, emptyDir: {medium: Memory}}
        - {name: config, configMap: {name: {{ $name }}}}
        - name: secret
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: {{ include "primacy.secret" . }}
                  items:
                    - {key: redis.password, path: redis.password}
                    - {key: app.password, path: app.password}
                    {{- if eq .Values.tls.source "secret" }}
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
      {{- if .Values.redis.enabled }}
      initContainers:
        - name: redis-conf
          {{- $image | nindent 10 }}
          args:
            - redis-conf
            - --config={{ $config }}
            - --file=/etc/primacy/config/members.toml
            - --app-password-file=/etc/primacy/secret/app.password
            - --write=/run/primacy/primacy.conf
          env: {{ toJson $env }}
          resources: {{ toJson .Values.resources }}
          volumeMounts: {{ toJson $mounts }}
        # A sidecar stops after the node, which has moved the primary away by then.
        - name: redis
          restartPolicy: Always
          {{- include "primacy.image" (dict "image" .Values.redis.image "version" "latest") | nindent 10 }}
          command: [redis-server, /etc/primacy/config/redis.conf]
          resources: {{ toJson .Values.redis.resources }}
          volumeMounts:
            - {name: run, mountPath: /run/primacy, readOnly: true}
            - {name: config, mountPath: /etc/primacy/config, readOnly: true}
            - {name: data, mountPath: /data, subPath: redis}
      {{- end }}
      containers:
        - name: node
          {{- $image | nindent 10 }}
          args: [serve, --config={{ $config }}]
          env: {{ toJson $env }}
          ports: [{name: grpc, containerPort: 7101}, {name: http, containerPort: 7103}]
          resources: {{ toJson .Values.resources }}
          volumeMounts: {{ toJson (append $mounts (dict "name" "data" "mountPath" "/var/lib/primacy" "subPath" "node")) }}
          livenessProbe: {httpGet: {path: /healthz, port: http}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe:
            httpGet: {path: {{ ternary (print "/ready/" .Values.redis.group) "/readyz" .Values.redis.enabled }}, port: http}
            periodSeconds: 1
            failureThreshold: 3
          {{- if .Values.redis.enabled }}
          lifecycle:
            preStop:
              exec:
                command: [primacy, switchover, {{ quote .Values.redis.group }}, --from-node, --reason=the pod stops]
          {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "primacy.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "primacy.selector" . | nindent 6 }}
