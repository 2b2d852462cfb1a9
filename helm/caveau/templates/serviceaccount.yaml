{{/* An external server uses this account to review the service account tokens of pods. */}}
{{- if or (ne (include "caveau.mode" .) "external") .Values.global.externalVaultAddr .Values.injector.externalVaultAddr }}
{{- $account := .Values.server.serviceAccount }}
{{- $name := include "caveau.serviceAccount" . }}
{{- if include "caveau.createsAccount" . }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ include "caveau.namespace" . | quote }}
  labels:
    {{- include "caveau.labels" . | nindent 4 }}
    {{- with $account.extraLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with default .Values.serviceAccount.annotations $account.annotations }}
  annotations:
    {{- include "caveau.yaml" (list $ .) | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- if $account.createSecret }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "caveau.metadata" (list . "-token" (dict "kubernetes.io/service-account.name" $name) nil) | nindent 2 }}
type: kubernetes.io/service-account-token
{{- end }}
{{- end }}
{{- if include "caveau.registers" . }}
---
# Each node labels its own pod. The role can modify only these pods, and the record of the initialization.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "caveau.metadata" (list . "-registration" nil nil) | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, patch]
    resourceNames:
      {{- range until (int (include "caveau.replicas" .)) }}
      - {{ include "caveau.fullname" $ }}-{{ . }}
      {{- end }}
  {{- with include "caveau.record" . }}
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, create, patch]
    resourceNames: [{{ . }}]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "caveau.metadata" (list . "-registration" nil nil) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "caveau.named" (list . "-registration") }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ include "caveau.namespace" . | quote }}
{{- end }}
{{- if include "caveau.reviews" . }}
---
# Allows the TokenReview calls that the Kubernetes auth method needs.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "caveau.namespace" . }}-{{ include "caveau.fullname" . }}-tokenreview
  labels:
    {{- include "caveau.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:auth-delegator
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ include "caveau.namespace" . | quote }}
---
# Before it renews a token, the Kubernetes auth method checks that the service account still exists.
{{- $reader := printf "%s-%s-serviceaccounts" (include "caveau.namespace" .) (include "caveau.fullname" .) }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $reader }}
  labels:
    {{- include "caveau.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $reader }}
  labels:
    {{- include "caveau.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $reader }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ include "caveau.namespace" . | quote }}
{{- end }}
{{- end }}
