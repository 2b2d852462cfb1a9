{{/*
HashiCorp's agent injector (vault-k8s). It adds a sidecar agent to annotated pods. The agent logs in with the pod's
service account and writes secrets to files.
*/}}
{{- $injector := .Values.injector }}
{{- $outside := default .Values.global.externalVaultAddr $injector.externalVaultAddr }}
{{- if and .Values.global.enabled (eq (toString (ternary (ne (toString $outside) "") $injector.enabled (eq (toString $injector.enabled) "-"))) "true") }}
{{- $name := include "caveau.named" (list . "-agent-injector") }}
{{- $service := include "caveau.named" (list . "-agent-injector-svc") }}
{{- $namespace := include "caveau.namespace" . }}
{{- $webhook := printf "%s-%s" $namespace (include "caveau.named" (list . "-agent-injector-cfg")) | trimPrefix "-" }}
{{- $defaults := $injector.agentDefaults }}
{{- $elects := and (eq (toString $injector.leaderElector.enabled) "true") (gt (int $injector.replicas) 1) }}
{{- $own := include "caveau.certificate" . }}
{{- $timing := dict "initialDelaySeconds" 5 "periodSeconds" 2 "timeoutSeconds" 5 "failureThreshold" 2 }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "caveau.metadata" (list . "-agent-injector" nil $injector.extraLabels) | nindent 2 }}
spec:
  replicas: {{ int $injector.replicas }}
  {{- with $injector.strategy }}
  strategy:
    {{- include "caveau.yaml" (list $ .) | nindent 4 }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "injector.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "injector.selector" . | nindent 8 }}
        {{- with $injector.extraLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $injector.annotations }}
      annotations:
        {{- include "caveau.yaml" (list $ .) | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      {{- with include "caveau.pullSecrets" . }}
      {{- trim . | nindent 6 }}
      {{- end }}
      {{- with $injector.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- if $injector.hostNetwork }}
      hostNetwork: true
      {{- end }}
      {{- range $key := list "affinity" "topologySpreadConstraints" "tolerations" "nodeSelector" }}
      {{- with get $injector $key }}
      {{ $key }}:
        {{- include "caveau.yaml" (list $ .) | nindent 8 }}
      {{- end }}
      {{- end }}
      securityContext:
        {{- if $injector.securityContext.pod }}
        {{- include "caveau.yaml" (list . $injector.securityContext.pod) | nindent 8 }}
        {{- else }}
        runAsNonRoot: true
        {{- if not .Values.global.openshift }}
        runAsUser: 100
        runAsGroup: 1000
        fsGroup: 1000
        {{- end }}
        seccompProfile:
          type: RuntimeDefault
        {{- end }}
      containers:
        - name: sidecar-injector
          image: "{{ $injector.image.repository }}:{{ $injector.image.tag }}"
          imagePullPolicy: {{ $injector.image.pullPolicy }}
          args: [agent-inject]
          env:
            - name: AGENT_INJECT_LISTEN
              value: ":{{ int $injector.port }}"
            - name: AGENT_INJECT_VAULT_ADDR
              value: {{ default (include "caveau.address" .) $outside }}
            {{- if and $own (not $outside) }}
            - name: AGENT_INJECT_VAULT_CACERT_BYTES
              valueFrom:
                secretKeyRef:
                  name: {{ $own }}
                  key: {{ default "ca.crt" .Values.tls.caKey }}
                  optional: {{ empty (include "caveau.createsCertificate" $) }}
            {{- end }}
            - name: AGENT_INJECT_VAULT_AUTH_PATH
              value: {{ $injector.authPath }}
            - name: AGENT_INJECT_VAULT_IMAGE
              {{- with $injector.agentImage }}
              value: {{ ternary (printf "%s:%s" .repository (toString .tag)) (include "caveau.image" $) (ne .repository "") | quote }}
              {{- end }}
            {{- if $injector.certs.secretName }}
            - name: AGENT_INJECT_TLS_CERT_FILE
              value: /etc/webhook/certs/{{ $injector.certs.certName }}
            - name: AGENT_INJECT_TLS_KEY_FILE
              value: /etc/webhook/certs/{{ $injector.certs.keyName }}
            {{- else }}
            - name: AGENT_INJECT_TLS_AUTO
              value: {{ $webhook }}
            - name: AGENT_INJECT_TLS_AUTO_HOSTS
              value: {{ $service }},{{ $service }}.{{ $namespace }},{{ $service }}.{{ $namespace }}.svc
            {{- end }}
            {{- $settings := dict
              "LOG_LEVEL" $injector.logLevel
              "LOG_FORMAT" $injector.logFormat
              "REVOKE_ON_SHUTDOWN" $injector.revokeOnShutdown
              "CPU_REQUEST" $defaults.cpuRequest
              "CPU_LIMIT" $defaults.cpuLimit
              "MEM_REQUEST" $defaults.memRequest
              "MEM_LIMIT" $defaults.memLimit
              "EPHEMERAL_REQUEST" $defaults.ephemeralRequest
              "EPHEMERAL_LIMIT" $defaults.ephemeralLimit
              "DEFAULT_TEMPLATE" $defaults.template
              "TEMPLATE_CONFIG_EXIT_ON_RETRY_FAILURE" $defaults.templateConfig.exitOnRetryFailure
              "TEMPLATE_STATIC_SECRET_RENDER_INTERVAL" $defaults.templateConfig.staticSecretRenderInterval
              "SET_SECURITY_CONTEXT" (ternary "false" "" .Values.global.openshift)
              "TELEMETRY_PATH" (ternary "/metrics" "" $injector.metrics.enabled)
              "USE_LEADER_ELECTOR" (ternary "true" "" $elects)
            }}
            {{- range $key, $value := $settings }}
            {{- if not (has (toString $value) (list "" "<nil>")) }}
            - name: AGENT_INJECT_{{ $key }}
              value: {{ $value | quote }}
            {{- end }}
            {{- end }}
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- range $key, $value := $injector.extraEnvironmentVars }}
            - name: {{ $key | replace "." "_" | upper }}
              value: {{ $value | quote }}
            {{- end }}
          ports:
            - name: https
              containerPort: {{ int $injector.port }}
          securityContext:
            {{- if $injector.securityContext.container }}
            {{- include "caveau.yaml" (list . $injector.securityContext.container) | nindent 12 }}
            {{- else }}
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
            {{- end }}
          {{- range list "startupProbe" "readinessProbe" "livenessProbe" }}
          {{ . }}:
            httpGet:
              path: /health/ready
              port: https
              scheme: HTTPS
            {{- $usual := ternary (merge (dict "failureThreshold" 12 "periodSeconds" 5) $timing) $timing (eq . "startupProbe") }}
            {{- include "caveau.timing" (list (get $injector .) $usual) | trim | nindent 12 }}
          {{- end }}
          {{- with $injector.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- if $injector.certs.secretName }}
          volumeMounts:
            - name: webhook-certs
              mountPath: /etc/webhook/certs
              readOnly: true
      volumes:
        - name: webhook-certs
          secret:
            secretName: {{ $injector.certs.secretName }}
          {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "caveau.metadata" (list . "-agent-injector-svc" $injector.service.annotations nil) | nindent 2 }}
spec:
  selector:
    {{- include "injector.selector" . | nindent 4 }}
  ports:
    - name: https
      port: 443
      targetPort: https
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "caveau.metadata" (list . "-agent-injector" $injector.serviceAccount.annotations nil) | nindent 2 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: {{ $webhook }}
  labels:
    {{- include "caveau.labels" . | nindent 4 }}
  {{- with $injector.webhook.annotations }}
  annotations:
    {{- include "caveau.yaml" (list $ .) | nindent 4 }}
  {{- end }}
webhooks:
  - name: vault.hashicorp.com
    sideEffects: None
    admissionReviewVersions: [v1]
    failurePolicy: {{ default $injector.webhook.failurePolicy $injector.failurePolicy }}
    matchPolicy: {{ $injector.webhook.matchPolicy }}
    timeoutSeconds: {{ int $injector.webhook.timeoutSeconds }}
    clientConfig:
      service:
        name: {{ $service }}
        namespace: {{ $namespace | quote }}
        path: /mutate
      {{- with $injector.certs.caBundle }}
      caBundle: {{ . }}
      {{- end }}
    rules:
      - operations: [CREATE]
        apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        scope: Namespaced
    {{- with default $injector.webhook.namespaceSelector $injector.namespaceSelector }}
    namespaceSelector:
      {{- toYaml . | nindent 6 }}
    {{- end }}
    objectSelector:
      {{- with default $injector.webhook.objectSelector $injector.objectSelector }}
      {{- include "caveau.yaml" (list $ .) | nindent 6 }}
      {{- else }}
      # Exclude the injector's own pods, which could otherwise not start without a running injector.
      matchExpressions:
        - key: app.kubernetes.io/name
          operator: NotIn
          values: [{{ include "caveau.name" . }}-agent-injector]
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $namespace }}-{{ $name }}
  labels:
    {{- include "caveau.labels" . | nindent 4 }}
rules:
  - apiGroups: [admissionregistration.k8s.io]
    resources: [mutatingwebhookconfigurations]
    verbs: [get, list, watch, patch]
{{- if $elects }}
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
{{- end }}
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
{{- if $elects }}
---
# With several injectors, the leader generates the certificate and shares it through a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: vault-injector-certs
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "caveau.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "caveau.metadata" (list . "-agent-injector" nil nil) | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [secrets, configmaps]
    verbs: [create, get, watch, list, update]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "caveau.metadata" (list . "-agent-injector" nil nil) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ $namespace | quote }}
{{- end }}
{{- with $injector.podDisruptionBudget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "caveau.metadata" (list $ "-agent-injector" nil nil) | nindent 2 }}
spec:
  {{- toYaml . | nindent 2 }}
  selector:
    matchLabels:
      {{- include "injector.selector" $ | nindent 6 }}
{{- end }}
{{- end }}

{{- define "injector.selector" -}}
app.kubernetes.io/name: {{ include "caveau.name" . }}-agent-injector
app.kubernetes.io/instance: {{ .Release.Name | quote }}
component: webhook
{{- end }}
