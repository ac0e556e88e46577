{{- $name := include "primacy.name" . }}
# `helm test`: a write through the Service, or without servers a login at its port for Sentinel clients.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  labels: {{ include "primacy.hookLabels" . }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    {{- include "primacy.hookAnnotations" . | nindent 4 }}
spec:
  {{- include "primacy.hookPod" . | nindent 2 }}
  activeDeadlineSeconds: 120
  {{- $client := list "redis-cli" "-e" "-h" $name }}
  {{- if .Values.tls.enabled }}
  {{- $client = concat $client (list "--tls" "--cacert" "/tls/ca.crt" "--cert" "/tls/tls.crt" "--key" "/tls/tls.key") }}
  volumes: {{- include "primacy.tlsVolume" . | nindent 4 }}
  {{- end }}
  containers:
    - name: client
      {{- include "primacy.redisImage" . | nindent 6 }}
      command: {{ toJson $client }}
      {{- if .Values.redis.enabled }}
      args: [-p, {{ .Values.service.tlsPort | default .Values.service.port | int | quote }}, SET, "primacy:helm-test", passed, EX, "60"]
      {{- else }}
      args: [-p, {{ int .Values.service.sentinelPort | quote }}, SENTINEL, MASTERS]
      {{- end }}
      resources: {{ include "primacy.hookResources" . }}
      {{- if .Values.tls.enabled }}
      volumeMounts: [{name: tls, mountPath: /tls}]
      {{- end }}
      env:
        - name: REDISCLI_AUTH
          valueFrom: {secretKeyRef: {name: {{ include "primacy.secret" . }}, key: app.password}}
