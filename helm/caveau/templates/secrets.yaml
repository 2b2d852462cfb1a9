{{/*
Secrets that the chart creates. An upgrade looks them up in the cluster and leaves them unchanged. They are immutable,
so that a tool that renders the chart without cluster access cannot replace the unseal key, which would lose all data.
*/}}
{{- $keep := dict "helm.sh/resource-policy" "keep" }}
{{- if include "caveau.createsCertificate" . }}
{{- $name := include "caveau.certificate" . }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "caveau.metadata" (list . "-tls" $keep nil) | nindent 2 }}
type: kubernetes.io/tls
immutable: true
data:
  {{- with (lookup "v1" "Secret" (include "caveau.namespace" .) $name).data }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  {{- $short := include "caveau.fullname" . }}
  {{- $host := include "caveau.host" . }}
  {{- $nodes := include "caveau.nodes" . }}
  {{- $names := list (include "caveau.certified" .) $host (printf "%s.cluster.local" $host) (trimSuffix ".svc" $host) $short "localhost" }}
  {{- range list "-active" "-standby" "-ui" }}
  {{- $names = append $names (printf "%s.%s.svc" (include "caveau.named" (list $ .)) (include "caveau.namespace" $)) }}
  {{- end }}
  {{- $names = concat $names (list $nodes (printf "*.%s" $nodes) (printf "*.%s" (include "caveau.internal" .))) }}
  {{- $ca := genCAWithKey "Caveau in Kubernetes" 3650 (genPrivateKey "ecdsa") }}
  {{- $made := genSignedCertWithKey "caveau" (list "127.0.0.1" "::1") (uniq $names) 3650 $ca (genPrivateKey "ecdsa") }}
  ca.crt: {{ $ca.Cert | b64enc }}
  tls.crt: {{ $made.Cert | b64enc }}
  tls.key: {{ $made.Key | b64enc }}
  {{- end }}
{{- end }}
{{- if include "caveau.createsKeys" . }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "caveau.metadata" (list . "-keys" $keep nil) | nindent 2 }}
immutable: true
data:
  {{- with (lookup "v1" "Secret" (include "caveau.namespace" .) (include "caveau.keys" .)).data }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  unseal.key: {{ randBytes 32 | b64dec | printf "%x" | b64enc }}
  admin.password: {{ randAlphaNum 32 | b64enc }}
  {{- end }}
{{- end }}
