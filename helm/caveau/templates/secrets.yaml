{{/*
A Secret that was once rendered stays in each rendering that can look it up, so that `helm rollback` finds it and nothing
prunes it. After `helm template --dry-run=server`, it has only Helm's label. The hook's Secrets are no part of the release.
*/}}
{{- range $suffix, $name := include "caveau.generatedSecrets" . | fromJson }}
{{- $secret := lookup "v1" "Secret" (include "caveau.namespace" $) $name }}
{{- $owned := eq (dig "metadata" "labels" "app.kubernetes.io/managed-by" "" $secret) $.Release.Service }}
{{- $release := dig "metadata" "annotations" "meta.helm.sh/release-name" $.Release.Name $secret }}
{{- $owned = and $owned (eq $release $.Release.Name) }}
{{- if or $owned (and (not $secret) (include "caveau.rendersSecrets" $)) }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "caveau.metadata" (list $ (printf "-%s" $suffix) (dict "helm.sh/resource-policy" "keep") nil) | nindent 2 }}
{{- if $owned }}
{{ pick $secret "type" "immutable" "data" | toYaml }}
{{- else if eq $suffix "keys" }}
immutable: true
data:
  unseal.key: {{ randBytes 32 | b64dec | printf "%x" | b64enc }}
  admin.password: {{ randAlphaNum 32 | b64enc }}
  {{- /* Only a server that initializes itself adopts this key. A volume that was kept already has a server. */}}
  {{- $claim := lookup "v1" "PersistentVolumeClaim" (include "caveau.namespace" $) (printf "data-%s-0" (include "caveau.fullname" $)) }}
  {{- if and (include "caveau.initializesItself" $) (not $claim) }}
  recovery.key: {{ randBytes 32 | b64enc }}
  {{- end }}
{{- else }}
{{- $ca := genCAWithKey "Caveau in Kubernetes" 3650 (genPrivateKey "ecdsa") }}
{{- $names := include "caveau.hostNames" $ | fromJsonArray }}
{{- $leaf := genSignedCertWithKey "caveau" (list "127.0.0.1" "::1") $names 3650 $ca (genPrivateKey "ecdsa") }}
type: kubernetes.io/tls
data:
  ca.crt: {{ $ca.Cert | b64enc }}
  tls.crt: {{ $leaf.Cert | b64enc }}
  tls.key: {{ $leaf.Key | b64enc }}
{{- end }}
{{- end }}
{{- end }}
