{{- $policy := .Values.networkPolicy | default dict }}
{{- if ternary $policy.enabled (or $policy.ingress $policy.egress) (kindIs "bool" $policy.enabled) }}
{{- if and .Values.localSite (not $policy.sites) }}
{{- fail "networkPolicy.sites: it is empty, so the policy would cut this site off; name the addresses of the other sites" }}
{{- end }}
{{- $own := dict "podSelector" (dict "matchLabels" (include "primacy.selector" . | fromYaml)) }}
{{- $nodes := prepend ($policy.sites | default list) $own }}
{{- $hooks := pick (include "primacy.hookLabels" . | fromJson) "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
{{- $clients := $policy.clients | default (ternary (list (dict "podSelector" dict)) list (empty $policy.ingress)) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "primacy.name" . }}
  labels: {{ include "primacy.labelsWith" (list . $policy.labels) }}
  annotations: {{ $policy.annotations | default dict | toJson }}
spec:
  podSelector: {{ toJson $own.podSelector }}
  policyTypes: [Ingress{{ if $policy.egress }}, Egress{{ end }}]
  ingress:
    - from: {{ toJson $nodes }}
    - from: {{ append $clients (dict "podSelector" (dict "matchLabels" $hooks)) | toJson }}
      ports:
        - port: 26379
        {{- range include "primacy.gatePorts" . | fromJsonArray }}
        - port: {{ int . }}
        {{- end }}
        {{- range include "primacy.gates" . | fromJsonArray }}
        {{- with .brokerPorts | default .shardPorts }}
        - {port: {{ splitList "-" . | first }}, endPort: {{ splitList "-" . | last }}}
        {{- end }}
        {{- end }}
        {{- if include "primacy.namesServers" . }}
        - port: 6379
        {{- end }}
    - from:
        - podSelector: {matchLabels: {{ toJson $hooks }}}
        - podSelector: {matchLabels: {{ include "primacy.budgetSelector" . | fromYaml | toJson }}}
      ports: [{port: 7101}]
    {{- if or $policy.monitoring .Values.monitoring.serviceMonitor }}
    - from: {{ $policy.monitoring | default (list (dict "namespaceSelector" dict)) | toJson }}
      ports: [{port: 7103}]
    {{- end }}
    {{- range $policy.ingress }}
    - {{ toJson . }}
    {{- end }}
  {{- with $policy.egress }}
  egress:
    - to: {{ toJson $nodes }}
    # DNS. That of OpenShift listens on 5353.
    - ports: [{port: 53, protocol: UDP}, {port: 53}, {port: 5353, protocol: UDP}, {port: 5353}]
    {{- range . }}
    - {{ toJson . }}
    {{- end }}
  {{- end }}
{{- end }}
