{{- if ne (toString (.Values.podDisruptionBudget).enabled) "false" }}
{{- $name := include "primacy.name" . }}
{{- $sites := include "primacy.selector" . | fromYaml }}
{{- $own := include "primacy.budgetSelector" . | fromYaml }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "primacy.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ dig "maxUnavailable" 1 (.Values.podDisruptionBudget | default dict) }}
  unhealthyPodEvictionPolicy: {{ (.Values.podDisruptionBudget).unhealthyPodEvictionPolicy | default "AlwaysAllow" }}
  selector:
    matchLabels: {{ pick $sites "app.kubernetes.io/instance" | toJson }}
    matchExpressions:
      - key: app.kubernetes.io/name
        operator: In
        values: {{ pluck "app.kubernetes.io/name" $sites $own | toJson }}
{{- $wait := include "primacy.waitForWhole" . | fromJsonArray }}
---
# The pod of a site is ready while its gate serves, whatever its server does. This pod is ready only while every site
# is whole. So it uses up the budget while an eviction could take the last standby, or the majority.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-budget
  labels: {{- include "primacy.labels" . | nindent 4 }}
spec:
  replicas: 1
  # A second pod would allow one more eviction.
  strategy: {type: Recreate}
  progressDeadlineSeconds: 86400
  selector: {matchLabels: {{ toJson $own }}}
  template:
    metadata:
      labels: {{ merge dict $own (include "primacy.hookLabels" . | fromJson) | toJson }}
      annotations: {{ (.Values.hooks).podAnnotations | default dict | toJson }}
    spec:
      {{- omit (include "primacy.hookPod" . | fromYaml) "restartPolicy" "serviceAccountName" | toYaml | nindent 6 }}
      serviceAccountName: {{ include "primacy.serviceAccount" . | default "default" | quote }}
      terminationGracePeriodSeconds: 1
      volumes: {{ include "primacy.identityVolumes" . }}
      containers:
        - name: wait
          args: {{ append $wait "--watch" | toJson }}
          {{- $small := dict "requests" (dict "cpu" "10m" "memory" "32Mi") }}
          {{- $command := include "primacy.command" . | fromYaml }}
          {{- set $command "resources" (include "primacy.resources" (merge $small $command.resources) | fromJson) | toYaml | nindent 10 }}
          readinessProbe:
            exec: {command: {{ concat (list "primacy") $wait (list "--timeout=1s") | toJson }}}
            periodSeconds: 3
            timeoutSeconds: 10
            failureThreshold: 1
{{- end }}
