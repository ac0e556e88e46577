{{/* The Secrets and claims that the values name. With a wrong name, the first new pod would wait for ever. */}}

{{/* Not empty if an upgrade checks them. */}}
{{- define "primacy.checksReferences" -}}
{{ if not (has false (list (.Values.check).enabled (.Values.check).references)) }}true{{ end }}
{{- end }}

{{/* A JSON list. Each entry has the value, the name of its Secret, and the keys that a pod needs. */}}
{{- define "primacy.namedSecrets" -}}
{{- $all := list }}
{{- if .Values.existingSecret }}
{{- $keys := list "redis.password" "app.password" }}
{{- range include "primacy.nodes" . | fromJsonArray }}
{{- if and .isLocal (eq $.Values.tls.source "secret") }}
{{- $keys = concat $keys (list "ca.crt" (printf "node-%s.crt" .id) (printf "node-%s.key" .id)) }}
{{- end }}
{{- end }}
{{- $all = append $all (dict "value" "existingSecret" "name" (include "primacy.secret" .) "keys" (uniq $keys)) }}
{{- end }}
{{- $isIssued := and (include "primacy.issuesServerCertificate" .) (or (eq .Values.tls.source "certManager") .Values.renderSecret (include "primacy.canLookUp" .)) }}
{{- range and (not $isIssued) (include "primacy.tlsVolume" . | fromYamlArray) | default list }}
{{- $keys := list }}
{{- range .secret.items }}{{ $keys = append $keys .key }}{{ end }}
{{- $all = append $all (dict "value" (ternary "existingSecret" "tls.existingSecret" (empty $.Values.tls.existingSecret)) "name" .secret.secretName "keys" $keys) }}
{{- end }}
{{- with include "primacy.backupSecret" . }}
{{- $keys := compact (list "backup.key" (and $.Values.backup.url "s3.toml")) }}
{{- $all = append $all (dict "value" "backup.existingSecret" "name" . "keys" $keys) }}
{{- end }}
{{- range $value, $name := dict "extraSecret" .Values.extraSecret "auth.usersExistingSecret" (tpl ((.Values.auth).usersExistingSecret | default "") .) }}
{{- if $name }}{{ $all = append $all (dict "value" $value "name" $name "keys" list) }}{{ end }}
{{- end }}
{{- range .Values.extraVolumes }}
{{- if and .secret (not .secret.optional) }}
{{- $all = append $all (dict "value" "extraVolumes" "name" .secret.secretName "keys" list) }}
{{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* Fails for what the cluster lacks. Without a cluster, the hook in-force looks for the Secrets. */}}
{{- define "primacy.checkReferences" -}}
{{- $remedy := "correct the name, or create it first. If this upgrade creates it, set check.references=false" }}
{{- range $secret := include "primacy.namedSecrets" . | fromJsonArray }}
{{- $found := lookup "v1" "Secret" $.Release.Namespace .name }}
{{- if not $found }}{{ fail (printf "%s: there is no Secret %s; %s" .value .name $remedy) }}{{ end }}
{{- range .keys }}
{{- if not (dig "data" . "" $found) }}
{{- $issue := ternary "; `primacy cert` issues it: see deploy/manual/kubernetes.md#change-the-sites" "" (regexMatch `^(node-|server\.)` .) }}
{{- fail (printf "%s: the Secret %s has no key %s; %s%s" $secret.value $secret.name . $remedy $issue) }}
{{- end }}
{{- end }}
{{- end }}
{{- $others := list (list "backup.existingClaim" "PersistentVolumeClaim" (and (include "primacy.backupSecret" .) .Values.backup.existingClaim)) }}
{{- range .Values.extraVolumes }}
{{- $others = append $others (list "extraVolumes" "PersistentVolumeClaim" (.persistentVolumeClaim).claimName) }}
{{- $others = append $others (list "extraVolumes" "ConfigMap" (and (not (.configMap).optional) (.configMap).name)) }}
{{- end }}
{{- range $others }}
{{- if and (last .) (not (lookup "v1" (index . 1) $.Release.Namespace (last .))) }}
{{- fail (printf "%s: there is no %s %s; %s" (first .) (index . 1) (last .) $remedy) }}
{{- end }}
{{- end }}
{{- end }}

{{/* extraVolumes for a hook, as a JSON list. What it does not mount, or could not get, is empty. */}}
{{- define "primacy.hookVolumes" -}}
{{- $mounts := .Values.extraVolumeMounts | default list }}
{{- range and $mounts .Values.extraInitContainers | default list }}{{ $mounts = concat $mounts (.volumeMounts | default list) }}{{ end }}
{{- $mounted := dict }}
{{- range $mounts }}{{ $_ := set $mounted .name true }}{{ end }}
{{- $all := list }}
{{- range .Values.extraVolumes | default list | deepCopy }}
{{- $isUsable := hasKey $mounted .name }}
{{- if and $isUsable .persistentVolumeClaim (include "primacy.canLookUp" $) }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace .persistentVolumeClaim.claimName }}
{{- $isUsable = and (not (empty $claim)) (not (has "ReadWriteOncePod" $claim.spec.accessModes)) }}
{{- end }}
{{- with .secret | default .configMap }}{{ $_ := set . "optional" true }}{{ end }}
{{- $all = append $all (ternary . (dict "name" .name "emptyDir" dict) $isUsable) }}
{{- end }}
{{- toJson $all }}
{{- end }}
