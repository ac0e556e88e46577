{{- $name := printf "%s-check" (include "primacy.name" .) }}
# Refuses an upgrade with a wrong groups.toml. The log of the pod names the mistakes.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    groups: {{ include "primacy.groupsToml" . | quote }}
spec:
  {{- include "primacy.podSecurity" . | nindent 2 }}
  restartPolicy: Never
  volumes:
    - name: groups
      downwardAPI: {items: [{path: groups.toml, fieldRef: {fieldPath: "metadata.annotations['groups']"}}]}
  containers:
    - name: check
      {{- include "primacy.image" (dict "image" .Values.image "version" .Chart.AppVersion) | nindent 6 }}
      args: [check, --file=/etc/primacy/groups.toml]
      volumeMounts: [{name: groups, mountPath: /etc/primacy}]
