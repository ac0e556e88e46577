{{- /*
A pod is ready although its server is down, so a rollout could take the last standby. This hook waits first. A rollout that
hangs, or a change of sites, may be the repair. The pod of the budget shows that this hook can reach the nodes.
*/}}
{{- $name := include "primacy.name" . }}
{{- include "primacy.choose" . }}
{{- $status := dig "status" dict (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- $rolls := ne (dig "data" "pods" "" .found) (include "primacy.podsDigest" .) }}
{{- $isSettled := and $status.readyReplicas (eq $status.currentRevision $status.updateRevision) }}
{{- $keepsSites := eq (include "primacy.nodesBefore" .) (include "primacy.nodes" .) }}
{{- $isWanted := not (has false (list (.Values.check).enabled (.Values.check).whole)) }}
{{- if and $isWanted $rolls $isSettled $keepsSites (lookup "apps/v1" "Deployment" .Release.Namespace (print $name "-budget")) }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-check-whole
  labels: {{ include "primacy.hookLabels" . }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
    {{- include "primacy.hookAnnotations" . | nindent 4 }}
spec:
  {{- include "primacy.hookPod" . | nindent 2 }}
  volumes: {{ include "primacy.identityVolumes" . }}
  containers:
    - name: wait
      args: {{ append (include "primacy.waitForWhole" . | fromJsonArray) "--timeout=1m" | toJson }}
      {{- include "primacy.command" . | nindent 6 }}
{{- end }}
