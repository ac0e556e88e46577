{{- $name := include "primacy.name" . }}
# `helm test`: a write through the Service, or without servers a login at its port for Sentinel clients.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  annotations: {helm.sh/hook: test, helm.sh/hook-delete-policy: before-hook-creation}
spec:
  {{- include "primacy.podSecurity" . | nindent 2 }}
  restartPolicy: Never
  activeDeadlineSeconds: 120
  containers:
    - name: client
      {{- include "primacy.image" (dict "image" .Values.redis.image "version" "latest") | nindent 6 }}
      {{- if .Values.redis.enabled }}
      command: [redis-cli, -e, -h, {{ $name }}, -p, {{ int .Values.service.port | quote }}, SET, "primacy:helm-test", passed, EX, "60"]
      {{- else }}
      command: [redis-cli, -e, -h, {{ $name }}, -p, {{ int .Values.service.sentinelPort | quote }}, SENTINEL, MASTERS]
      {{- end }}
      env:
        - name: REDISCLI_AUTH
          valueFrom: {secretKeyRef: {name: {{ include "primacy.secret" . }}, key: app.password}}
