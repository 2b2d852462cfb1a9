{{/*
The hook creates the Secrets, which are no part of the release. Those that an earlier chart has rendered stay in it,
unchanged, so that `helm rollback` finds them.
*/}}
{{- range $suffix, $name := include "caveau.generatedSecrets" . | fromJson }}
{{- $secret := lookup "v1" "Secret" (include "caveau.namespace" $) $name }}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $secret) $.Release.Name }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "caveau.metadata" (list $ (printf "-%s" $suffix) (dict "helm.sh/resource-policy" "keep") nil) | nindent 2 }}
{{ pick $secret "type" "immutable" "data" | toYaml }}
{{- end }}
{{- end }}
