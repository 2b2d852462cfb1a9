{{/* Rejects an upgrade that would fail halfway or lose the quorum, before Helm changes anything. */}}
{{- define "caveau.checkUpgrade" -}}
{{- $namespace := include "caveau.namespace" . }}
{{- $name := include "caveau.fullname" . }}
{{- $existing := and (include "caveau.claims" .) (lookup "apps/v1" "StatefulSet" $namespace $name) }}
{{- if and .Release.IsUpgrade $existing }}
{{- $hasBackups := dig "spec" "volumeClaimTemplates" list $existing | toJson | contains "\"name\":\"backups\"" }}
{{- if eq $hasBackups (empty (include "caveau.setup" .)) }}
{{- fail (printf "the pods have the volumes of setup.enabled=%t. Set that value, or to change it, first run: kubectl -n %s delete statefulset %s --cascade=foreground" $hasBackups $namespace $name) }}
{{- end }}
{{- $replicas := int (include "caveau.replicas" .) }}
{{- if and $replicas (lt $replicas (int $existing.spec.replicas)) (has (include "caveau.store" .) (list "" "raft")) }}
{{- /* A node seals itself when it is removed, so an unsealed one is still a member. */}}
{{- $members := list }}
{{- range untilStep $replicas (int $existing.spec.replicas) 1 }}
{{- $pod := printf "%s-%d" $name . }}
{{- if eq (dig "metadata" "labels" "vault-sealed" "" (lookup "v1" "Pod" $namespace $pod)) "false" }}
{{- $members = append $members $pod }}
{{- end }}
{{- end }}
{{- if ge (len $members) $replicas }}
{{- fail (printf "the cluster would lose its quorum. Keep %d replicas, or first run 'caveau operator raft remove-peer' for: %s" (int $existing.spec.replicas) (join ", " $members)) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
