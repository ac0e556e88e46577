{{- $name := include "primacy.name" . }}
# The gates of all ready pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "primacy.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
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
