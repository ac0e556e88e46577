{{- $name := include "primacy.name" . }}
# `helm test`: a write through the Service, or without servers a login at its port for Sentinel clients.
# A backup must work too.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  labels: {{ include "primacy.hookLabels" . }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
    {{- include "primacy.hookAnnotations" . | nindent 4 }}
spec:
  {{- include "primacy.hookPod" . | nindent 2 }}
  activeDeadlineSeconds: 120
  {{- $client := list "redis-cli" "-e" "-h" $name }}
  {{- $testsBackup := and (include "primacy.backupSecret" .) (not .Values.backup.readOnly) }}
  {{- $volumes := and $testsBackup (include "primacy.identityVolumes" . | fromJsonArray) | default list }}
  {{- if .Values.tls.enabled }}
  {{- $client = concat $client (list "--tls" "--cacert" "/tls/ca.crt" "--cert" "/tls/tls.crt" "--key" "/tls/tls.key") }}
  {{- $volumes = concat $volumes (include "primacy.tlsVolume" . | fromYamlArray) }}
  {{- end }}
  volumes: {{ toJson $volumes }}
  containers:
    - name: client
      {{- include "primacy.redisImage" . | nindent 6 }}
      command: {{ toJson $client }}
      {{- if include "primacy.hasServer" . }}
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
    {{- if $testsBackup }}
    - name: backup
      args: [wait, --for=backup, --timeout=1m]
      {{- include "primacy.command" . | nindent 6 }}
    {{- end }}
