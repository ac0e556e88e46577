{{- $name := include "primacy.name" . }}
{{- $service := .Values.service }}
{{- $families := include "primacy.given" (pick $service "ipFamilies" "ipFamilyPolicy") | indent 2 }}
{{- if and $service.tlsPort (not .Values.tls.enabled) }}
{{- fail "service.tlsPort: it is set, but there is no gate that takes only TLS; set tls.enabled" }}
{{- end }}
{{- $reads := list (ternary .Values.redis.reads "" .Values.redis.enabled) }}
{{- $gates := include "primacy.gates" . | fromJsonArray }}
{{- range $gates }}
{{- $reads = append $reads .reads }}
{{- end }}
# The gates of all ready pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ include "primacy.labelsWith" (list . $service.labels) }}
  annotations: {{ toJson $service.annotations }}
spec:
  type: {{ $service.type }}
  {{- $families }}
  {{- include "primacy.given" (pick $service "clusterIP" "loadBalancerClass" "loadBalancerSourceRanges" "externalTrafficPolicy") | indent 2 }}
  {{- if has "session" $reads }}
  {{- if and (ne $service.type "ClusterIP") (not .Values.localSite) }}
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
  {{- if and .Values.localSite (eq $service.type "ClusterIP") }}
  # There is no other pod to lead to, and the gate serves while its server still takes a copy.
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{- include "primacy.selector" . | nindent 4 }}
  ports:
    {{- if include "primacy.hasServer" . }}
    - name: redis
      port: {{ int $service.port }}
      # By its name, the port with TLS leads only to the pods that have it already.
      targetPort: {{ ternary "gate-tls" 6400 (empty (include "primacy.hasPlainGate" .)) }}
      {{- include "primacy.given" (pick $service "nodePort" "appProtocol") | indent 6 }}
    {{- with $service.tlsPort }}
    - {name: tls, port: {{ int . }}, targetPort: gate-tls}
    {{- end }}
    {{- end }}
    - {name: sentinel, port: {{ int $service.sentinelPort }}, targetPort: 26379}
    {{- range $gates }}
    - {name: gate-{{ int .port }}, port: {{ int .port }}}
    {{- with .shardPorts | default (and .announce .brokerPorts) }}
    {{- range include "primacy.portsOf" . | fromJsonArray }}
    - {name: gate-{{ int . }}, port: {{ int . }}}
    {{- end }}
    {{- end }}
    {{- end }}
---
# The names of the pods. They must resolve before a pod is ready, because it needs the others for that.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{ set (include "primacy.labels" . | fromYaml) "app.kubernetes.io/component" "nodes" | toJson }}
spec:
  clusterIP: None
  {{- with $service.ipFamilies }}
  ipFamilies: [{{ first . }}]
  {{- end }}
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
  labels: {{ include "primacy.labelsWith" (list . .Values.siteService.labels) }}
  annotations: {{ toJson .Values.siteService.annotations }}
spec:
  type: {{ .Values.siteService.type }}
  {{- $families }}
  {{- include "primacy.given" (pick .Values.siteService "clusterIP" "loadBalancerClass" "loadBalancerSourceRanges" "externalTrafficPolicy") | indent 2 }}
  publishNotReadyAddresses: true
  selector: {{- include "primacy.selector" . | nindent 4 }}
  ports:
    - {name: grpc, port: 7101}
    - {name: witness, port: 7102}
    - {name: sentinel, port: 26379}
    {{- if include "primacy.hasServer" . }}
    - {name: redis, port: 6379}
    {{- end }}
    {{- if not (include "primacy.namesServers" .) }}
    {{- range include "primacy.gatePorts" . | fromJsonArray }}
    - {name: gate-{{ int . }}, port: {{ int . }}}
    {{- end }}
    {{- end }}
    {{- range $gates }}
    {{- with .brokerPorts }}
    {{- range include "primacy.portsOf" . | fromJsonArray }}
    - {name: broker-{{ int . }}, port: {{ int . }}}
    {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
