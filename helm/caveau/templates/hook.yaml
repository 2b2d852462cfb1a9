{{/*
Creates the missing Secrets in the cluster, so that `helm template` prints no new key. Helm and Flux skip this if the
Secrets exist, and Argo CD runs it before each sync. With `kubectl apply`, the pods wait for their Secrets.
*/}}
{{- $namespace := include "caveau.namespace" . }}
{{- $secrets := include "caveau.generatedSecrets" . | fromJson }}
{{- $needed := false }}
{{- range $secrets }}{{ if not (lookup "v1" "Secret" $namespace .) }}{{ $needed = true }}{{ end }}{{ end }}
{{- if and $needed (not (include "caveau.rendersSecrets" .)) }}
{{- $name := include "caveau.named" (list . "-hook") }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := include "caveau.metadata" (list . "-hook" (merge (dict "helm.sh/hook-weight" "-1") $hook) nil) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- $metadata | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch]
    resourceNames: {{ values $secrets | sortAlpha | toJson }}
  # These two show whether a server still needs a missing key.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
    resourceNames: [{{ include "caveau.fullname" . }}-0]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get]
    resourceNames: [{{ include "caveau.named" (list . "-initialized") }}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ quote $namespace }}
---
{{- $pod := include "caveau.hookPod" . }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* The pod of a Job is immutable, so `kubectl apply` needs a new name for a new one. */}}
  {{- include "caveau.metadata" (list . (printf "-hook-%.8s" (sha256sum $pod)) $hook nil) | nindent 2 }}
spec:
  backoffLimit: 2
  # A Job whose image cannot be pulled would otherwise never fail, and never be deleted.
  activeDeadlineSeconds: 1800
  ttlSecondsAfterFinished: 600
  template:
    {{- $pod | nindent 4 }}
{{- end }}
