{{- $name := include "primacy.name" . }}
{{- $reads := list (ternary .Values.redis.reads "" .Values.redis.enabled) }}
{{- range .Values.gates }}
{{- $reads = append $reads .reads }}
{{- end }}
# The gates of all ready pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "primacy.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  {{- if has "session" $reads }}
  {{- if and (ne .Values.service.type "ClusterIP") (not .Values.localSite) }}
  {{- fail "service.type: a client outside the cluster may reach several gates, and reads: session needs one; use ClusterIP, or strong or eventual reads" }}
  {{- end }}
  # A gate knows only the writes that it has acknowledged itself.
  sessionAffinity: ClientIP
  sessionAffinityConfig: {clientIP: {timeoutSeconds: 86400}}
  {{- end }}
  {{- if and (or (has "session" $reads) (has "eventual" $reads)) (semverCompare ">=1.31.0-0" .Capabilities.KubeVersion.Version) }}
  # The gate in the client's zone, while it is ready.
  trafficDistribution: PreferClose
  {{- end }}
  selector: {{- include "primacy.selector" . | nindent 4 }}
  ports:
    {{- if .Values.redis.enabled }}
    - {name: redis, port: {{ int .Values.service.port }}, targetPort: 6400}
    {{- end }}
    - {name: sentinel, port: {{ int .Values.service.sentinelPort }}, targetPort: 26379}
    {{- range .Values.gates }}
    - {name: gate-{{ int .port }}, port: {{ int .port }}}
    {{- end }}
---
# The names of the pods. They must resolve before a pod is ready, because it needs the others for that.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels:
    {{- include "primacy.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "primacy.selector" . | nindent 4 }}
  ports:
    - {name: grpc, port: 7101}
    - {name: http, port: 7103}
{{- if .Values.localSite }}
---
# The address of this site.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-site
  labels: {{- include "primacy.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.siteService.annotations }}
spec:
  type: {{ .Values.siteService.type }}
  publishNotReadyAddresses: true
  selector: {{- include "primacy.selector" . | nindent 4 }}
  ports:
    - {name: grpc, port: 7101}
    - {name: witness, port: 7102}
    - {name: sentinel, port: 26379}
    {{- if .Values.redis.enabled }}
    - {name: redis, port: 6379}
    {{- end }}
    {{- range .Values.gates }}
    {{- with .brokerPorts }}
    {{- $ends := splitList "-" . }}
    {{- range untilStep (first $ends | int) (last $ends | add1 | int) 1 }}
    - {name: broker-{{ . }}, port: {{ . }}}
    {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
