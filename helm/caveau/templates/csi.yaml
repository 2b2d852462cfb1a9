{{/*
HashiCorp's provider for the Secrets Store CSI driver, which mounts secrets into pods. It sends its requests through a
sidecar agent, which caches and renews tokens and leases.
*/}}
{{- $csi := .Values.csi }}
{{- if and .Values.global.enabled (eq (toString $csi.enabled) "true") }}
{{- $name := include "caveau.named" (list . "-csi-provider") }}
{{- $namespace := include "caveau.namespace" . }}
{{- $address := default (include "caveau.address" .) .Values.global.externalVaultAddr }}
{{- $hmac := default (include "caveau.named" (list . "-csi-provider-hmac-key")) $csi.hmacSecretName }}
{{- $agent := eq (toString $csi.agent.enabled) "true" }}
{{- $ca := "" }}
{{- if and (not .Values.global.externalVaultAddr) (or .Values.tls.caKey (include "caveau.createsCertificate" .)) }}
{{- $ca = include "caveau.certificate" . }}
{{- end }}
{{- $timing := dict "initialDelaySeconds" 5 "periodSeconds" 5 "timeoutSeconds" 3 "failureThreshold" 2 }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "caveau.metadata" (list . "-csi-provider" $csi.daemonSet.annotations $csi.daemonSet.extraLabels) | nindent 2 }}
spec:
  updateStrategy:
    type: {{ $csi.daemonSet.updateStrategy.type }}
    {{- with $csi.daemonSet.updateStrategy.maxUnavailable }}
    rollingUpdate:
      maxUnavailable: {{ . }}
    {{- end }}
  selector:
    matchLabels:
      {{- include "csi.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "csi.selector" . | nindent 8 }}
        {{- with $csi.pod.extraLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $csi.pod.annotations }}
      annotations:
        {{- include "caveau.yaml" (list $ .) | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      {{- with include "caveau.pullSecrets" . }}
      {{- trim . | nindent 6 }}
      {{- end }}
      {{- with $csi.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- if $csi.hostNetwork }}
      hostNetwork: true
      {{- end }}
      {{- with $csi.daemonSet.securityContext.pod }}
      securityContext:
        {{- include "caveau.yaml" (list $ .) | nindent 8 }}
      {{- end }}
      {{- range $key := list "affinity" "tolerations" "nodeSelector" }}
      {{- with get $csi.pod $key }}
      {{ $key }}:
        {{- include "caveau.yaml" (list $ .) | nindent 8 }}
      {{- end }}
      {{- end }}
      containers:
        - name: provider
          image: "{{ $csi.image.repository }}:{{ $csi.image.tag }}"
          imagePullPolicy: {{ $csi.image.pullPolicy }}
          args:
            - --endpoint=/provider/vault.sock
            - --log-level={{ ternary "debug" $csi.logLevel (eq (toString $csi.debug) "true") }}
            - --hmac-secret-name={{ $hmac }}
            {{- with $csi.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: VAULT_ADDR
              value: {{ ternary "unix:///var/run/vault/agent.sock" $address $agent }}
            {{- if and $ca (not $agent) }}
            - name: VAULT_CACERT
              value: /etc/caveau-ca/ca.crt
            {{- end }}
          {{- if $csi.daemonSet.securityContext.container }}
          securityContext:
            {{- include "caveau.yaml" (list . $csi.daemonSet.securityContext.container) | nindent 12 }}
          {{- else if .Values.global.openshift }}
          securityContext:
            privileged: true
          {{- end }}
          {{- range list "readinessProbe" "livenessProbe" }}
          {{ . }}:
            httpGet:
              path: /health/ready
              port: 8080
            {{- include "caveau.timing" (list (get $csi .) $timing) | trim | nindent 12 }}
          {{- end }}
          {{- with $csi.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: provider
              mountPath: /provider
            {{- include "csi.mounts" (list . $ca $agent) | trim | nindent 12 }}
        {{- if $agent }}
        - name: agent
          image: {{ ternary (printf "%s:%s" $csi.agent.image.repository (toString $csi.agent.image.tag)) (include "caveau.image" .) (ne $csi.agent.image.repository "") | quote }}
          imagePullPolicy: {{ $csi.agent.image.pullPolicy }}
          command: [vault]
          args:
            - agent
            - -config=/etc/vault/config.hcl
            {{- with $csi.agent.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: VAULT_LOG_LEVEL
              value: {{ $csi.agent.logLevel }}
            - name: VAULT_LOG_FORMAT
              value: {{ $csi.agent.logFormat }}
          {{- with $csi.agent.securityContext.container }}
          securityContext:
            {{- include "caveau.yaml" (list $ .) | nindent 12 }}
          {{- end }}
          {{- with $csi.agent.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: agent-config
              mountPath: /etc/vault
              readOnly: true
            {{- include "csi.mounts" (list . $ca $agent) | trim | nindent 12 }}
        {{- end }}
      volumes:
        - name: provider
          hostPath:
            path: {{ $csi.daemonSet.providersDir }}
        {{- if $agent }}
        - name: agent-config
          configMap:
            name: {{ $name }}
        - name: agent-socket
          emptyDir:
            medium: Memory
        {{- end }}
        {{- if $ca }}
        - name: ca
          secret:
            secretName: {{ $ca }}
            items:
              - key: {{ default "ca.crt" .Values.tls.caKey }}
                path: ca.crt
        {{- end }}
        {{- with $csi.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- if $agent }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "caveau.metadata" (list . "-csi-provider" nil nil) | nindent 2 }}
data:
  config.hcl: |
    vault {
      address = {{ $address | quote }}
      {{- if $ca }}
      ca_cert = "/etc/caveau-ca/ca.crt"
      {{- end }}
    }
    cache {}
    listener "unix" {
      address     = "/var/run/vault/agent.sock"
      socket_mode = "0666"
      tls_disable = true
    }
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "caveau.metadata" (list . "-csi-provider" $csi.serviceAccount.annotations $csi.serviceAccount.extraLabels) | nindent 2 }}
---
# The provider logs in as the service accounts of the pods that mount secrets.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $namespace }}-{{ $name }}
  labels:
    {{- include "caveau.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [serviceaccounts/token]
    verbs: [create]
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $namespace }}-{{ $name }}
  labels:
    {{- include "caveau.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $namespace }}-{{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ $namespace | quote }}
---
# The Secret with the HMAC key that versions mounted secrets. The provider creates it.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "caveau.metadata" (list . "-csi-provider" nil nil) | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get]
    resourceNames: [{{ $hmac }}]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "caveau.metadata" (list . "-csi-provider" nil nil) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ $namespace | quote }}
{{- end }}

{{- define "csi.selector" -}}
app.kubernetes.io/name: {{ include "caveau.name" . }}-csi-provider
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/*
Volume mounts of both containers. Arguments: the root context, the CA Secret, and whether the agent is enabled.
*/}}
{{- define "csi.mounts" }}
{{- if index . 2 }}
- name: agent-socket
  mountPath: /var/run/vault
{{- end }}
{{- if index . 1 }}
- name: ca
  mountPath: /etc/caveau-ca
  readOnly: true
{{- end }}
{{- with (index . 0).Values.csi.volumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}
