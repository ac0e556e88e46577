{{/* The value `sites`, and its changes (ADR 0119). */}}

{{/* What the ConfigMap records of the release. Takes .root and .sites. */}}
{{- define "primacy.fixedWith" -}}
{{ toJson (list .root.Values.clusterName .root.Values.redis.group .sites .root.Values.localSite) }}
{{- end }}

{{- define "primacy.fixed" -}}
{{ include "primacy.fixedWith" (dict "root" . "sites" .Values.sites) }}
{{- end }}

{{/*
The nodes of .sites as a JSON list. Each has the keys of its entry, and: id, site, member, host, that host as it stands
before a port, and whether this release runs it.
*/}}
{{- define "primacy.nodesOf" -}}
{{- $name := include "primacy.name" .root }}
{{- $values := .root.Values }}
{{- $nodes := list }}
{{- range $n, $entry := .sites }}
{{- $host := .address | default (printf "%s-%d.%s-nodes.%s.svc.%s" $name $n $name $.root.Release.Namespace $values.clusterDomain) }}
{{- $generation := int .generation }}
{{- $node := dict "number" (.id | default (add1 $n) | int) "generation" $generation "site" (.site | default .name) "host" $host }}
{{- $_ := set $node "id" (add $node.number (mul 100 $generation) | toString) }}
{{- $_ := set $node "member" (ternary .name (printf "%s-%d" .name $generation) (eq $generation 0)) }}
{{- $_ := set $node "authority" (ternary (printf "[%s]" $host) $host (contains ":" $host)) }}
{{- $_ := set $node "isLocal" (or (not $values.localSite) (eq .name $values.localSite)) }}
{{- $nodes = append $nodes (merge $node (pick $entry "name" "arbiter")) }}
{{- end }}
{{- toJson $nodes }}
{{- end }}

{{- define "primacy.nodes" -}}
{{- include "primacy.nodesOf" (dict "root" . "sites" .Values.sites) }}
{{- end }}

{{/* The nodes that this release runs, as a JSON list. */}}
{{- define "primacy.localNodes" -}}
{{- $local := list }}
{{- range include "primacy.nodes" . | fromJsonArray }}
{{- if .isLocal }}{{ $local = append $local . }}{{ end }}
{{- end }}
{{- if not $local }}{{ fail (printf "localSite: sites has no entry with the name %s" .Values.localSite) }}{{ end }}
{{- toJson $local }}
{{- end }}

{{/* Not empty if this release is that of an arbiter. */}}
{{- define "primacy.isArbiter" -}}
{{ if (include "primacy.localNodes" . | fromJsonArray | first).arbiter }}true{{ end }}
{{- end }}

{{/* Not empty if the pods of this release have a server. */}}
{{- define "primacy.hasServer" -}}
{{ if and .Values.redis.enabled (not (include "primacy.isArbiter" .)) }}true{{ end }}
{{- end }}

{{/* The value `gates`, as a JSON list. An arbiter has none. */}}
{{- define "primacy.gates" -}}
{{ ternary (.Values.gates | default list) list (empty (include "primacy.isArbiter" .)) | toJson }}
{{- end }}

{{/* Fails for a layout that cannot work, or would not survive the loss of each site. */}}
{{- define "primacy.checkSites" -}}
{{- range .Values.sites }}
{{- if and (or .arbiter .site) (not $.Values.localSite) }}
{{- fail (printf "sites: one release cannot choose the zone of %s; with arbiter or site, install a release for each entry, also within one Kubernetes cluster: see deploy/manual/kubernetes.md#two-data-centres" .name) }}
{{- else if ne (empty .address) (empty $.Values.localSite) }}
{{- fail "sites: with localSite every site needs an address, and without it none may have one" }}
{{- end }}
{{- end }}
{{- $nodes := include "primacy.nodes" . | fromJsonArray }}
{{- $taken := dict }}
{{- range $node := $nodes }}
{{- range $key, $word := dict "name" "name" "id" "id" "member" "member name" "host" "address" }}
{{- $value := printf "%s %s" $word (get $node $key) }}
{{- with get $taken $value }}{{ fail (printf "sites: %s and %s have the %s; give each its own" . $node.name $value) }}{{ end }}
{{- $_ := set $taken $value $node.name }}
{{- end }}
{{- $beside := 0 }}
{{- range $nodes }}{{ if eq .site $node.site }}{{ $beside = add1 $beside }}{{ end }}{{ end }}
{{- if ge (mul 2 $beside) (len $nodes) }}
{{- fail (printf "sites: the loss of %s would end the majority; give it fewer than half of the entries" .site) }}
{{- else if and .arbiter (gt $beside 1) }}
{{- fail (printf "sites: the arbiter %s shares its site; give it one of its own" .name) }}
{{- end }}
{{- end }}
{{- if lt (include "primacy.dataSiteCount" . | int) 2 }}{{ fail "sites: two sites or more must be no arbiters" }}{{ end }}
{{- end }}

{{- define "primacy.dataSiteCount" -}}
{{- $sites := dict }}
{{- range .Values.sites }}{{ if not .arbiter }}{{ $_ := set $sites (.site | default .name) true }}{{ end }}{{ end }}
{{- len $sites }}
{{- end }}

{{/* The nodes before this upgrade, as a JSON list. A release that has never run has no others than the new ones. */}}
{{- define "primacy.nodesBefore" -}}
{{- include "primacy.choose" . }}
{{- $sites := .Values.previousSites | default .Values.sites }}
{{- if include "primacy.isBlank" . }}
{{- $sites = .Values.sites }}
{{- else if .found }}
{{- $sites = index (dig "metadata" "annotations" "fixed" (include "primacy.fixed" .) .found | fromJsonArray) 2 }}
{{- end }}
{{- include "primacy.nodesOf" (dict "root" . "sites" $sites) }}
{{- end }}

{{/* The nodes whose entries this upgrade removes, as a JSON list. */}}
{{- define "primacy.removedNodes" -}}
{{- $names := list }}
{{- range .Values.sites }}{{ $names = append $names .name }}{{ end }}
{{- $removed := list }}
{{- range include "primacy.nodesBefore" . | fromJsonArray }}
{{- if not (has .name $names) }}{{ $removed = append $removed . }}{{ end }}
{{- end }}
{{- toJson $removed }}
{{- end }}

{{/* The ids that nodes of this cluster have had and no other may get, as a JSON list. */}}
{{- define "primacy.retiredIds" -}}
{{- include "primacy.choose" . }}
{{- $ids := dig "data" "retiredIds" "[]" .found | fromJsonArray }}
{{- $present := list }}
{{- range include "primacy.nodes" . | fromJsonArray }}{{ $present = append $present .id }}{{ end }}
{{- range and (not (include "primacy.mayCorrectSites" .)) (include "primacy.nodesBefore" . | fromJsonArray) | default list }}
{{- if not (has .id $present) }}{{ $ids = append $ids .id }}{{ end }}
{{- end }}
{{- toJson (uniq $ids) }}
{{- end }}

{{/* Not empty for the release of one site that has not started. Its `sites` may have a mistake that no node has stored. */}}
{{- define "primacy.mayCorrectSites" -}}
{{ if and .Values.localSite (include "primacy.hasNotStarted" .) }}true{{ end }}
{{- end }}

{{/* What forbids this change of `sites`, with the remedy. Empty if nothing does. */}}
{{- define "primacy.whySitesCannotChange" -}}
{{- $before := include "primacy.nodesBefore" . | fromJsonArray }}
{{- $nodes := include "primacy.nodes" . | fromJsonArray }}
{{- $taken := include "primacy.retiredIds" . | fromJsonArray }}
{{- $problems := list }}
{{- $added := 0 }}
{{- range $n, $node := $nodes }}
{{- $was := dict }}
{{- range $before }}{{ if eq .name $node.name }}{{ $was = . }}{{ end }}{{ end }}
{{- $claim := printf "data-%s-%d" (include "primacy.name" $) $n }}
{{- $next := printf "add `generation: %d` to its entry" (max .generation ($was.generation | default 0) | add1) }}
{{- $isTaken := has .id $taken }}
{{- range $before }}{{ if and (eq .id $node.id) (ne .name $node.name) }}{{ $isTaken = true }}{{ end }}{{ end }}
{{- if or (not $was) (ne $was.id .id) }}{{ $added = add1 $added }}{{ end }}
{{- if and (not $.Values.localSite) (lt $n (len $before)) (ne (toJson $node) (toJson (index $before (min $n (sub (len $before) 1))))) }}
{{- $problems = append $problems (printf "entry %d was %s, and its pod has the data of that site. Add and remove entries only at the end of the list" (add1 $n) (index $before $n).member) }}
{{- else if and $was (ne $was.number .number) }}
{{- $problems = append $problems (printf "%s would get the id of another node; add `id: %d` to its entry" .name (int $was.number)) }}
{{- else if and $was (eq $was.id .id) (ne $was.host .host) }}
{{- $problems = append $problems (printf "%s has a new address, so it needs a new node and a new member; %s, and see deploy/manual/kubernetes.md#change-the-sites" .name $next) }}
{{- else if and $was (ne $was.site .site) }}
{{- $problems = append $problems (printf "%s was at the site %s; give the entry another name" .name $was.site) }}
{{- else if $isTaken }}
{{- $problems = append $problems (printf "%s would get the id %s, which another node has had; %s" .name .id $next) }}
{{- else if and (not $was) (not $.Values.localSite) (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim) }}
{{- $problems = append $problems (printf "%s would get the volume of a removed site; run: kubectl -n %s delete pvc %s" .name $.Release.Namespace $claim) }}
{{- end }}
{{- end }}
{{- if and (not $problems) (gt (mul 2 $added) (len $nodes)) }}
{{- $problems = list "the new nodes would be a majority, and could found a second cluster; change fewer entries in one upgrade" }}
{{- end }}
{{- join ". " $problems }}
{{- end }}
