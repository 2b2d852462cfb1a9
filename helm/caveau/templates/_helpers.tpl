{{/* Use the names of the Vault chart if the configuration addresses pods by them. */}}
{{- define "caveau.name" -}}
{{- $vault := ternary .Release.Name (printf "%s-vault" .Release.Name) (contains "vault" .Release.Name) -}}
{{- $default := ternary "vault" .Chart.Name (contains (printf "%s-internal" $vault) (include "caveau.given" .)) -}}
{{- default $default .Values.nameOverride | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/* At most 52 characters: Kubernetes appends 11 for a pod label, which is limited to 63. */}}
{{- define "caveau.fullname" -}}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride | trunc 52 | trimSuffix "-" }}
{{- else if contains (include "caveau.name" .) .Release.Name }}
{{- .Release.Name | trunc 52 | trimSuffix "-" }}
{{- else }}
{{- printf "%s-%s" .Release.Name (include "caveau.name" .) | trunc 52 | trimSuffix "-" }}
{{- end }}
{{- end }}

{{/* The name of an additional resource. Arguments: the root context and a suffix. */}}
{{- define "caveau.named" -}}
{{- $suffix := index . 1 -}}
{{- include "caveau.fullname" (index . 0) | trunc (int (sub 63 (len $suffix))) | trimSuffix "-" }}{{ $suffix }}
{{- end }}

{{- define "caveau.namespace" -}}
{{- default .Release.Namespace .Values.global.namespace }}
{{- end }}

{{/* Named templates that values written for the Vault chart may refer to. */}}
{{- define "vault.name" }}{{ include "caveau.name" . }}{{ end }}
{{- define "vault.fullname" }}{{ include "caveau.fullname" . }}{{ end }}
{{- define "vault.namespace" }}{{ include "caveau.namespace" . }}{{ end }}

{{- define "caveau.selector" -}}
app.kubernetes.io/name: {{ include "caveau.name" . }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "caveau.labels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{ include "caveau.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- with .Values.global.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* Resource metadata. Arguments: the root context, the name suffix, and annotations and labels as maps or text. */}}
{{- define "caveau.metadata" -}}
{{- $root := index . 0 -}}
name: {{ include "caveau.named" (list $root (index . 1)) }}
namespace: {{ include "caveau.namespace" $root | quote }}
labels:
  {{- include "caveau.labels" $root | nindent 2 }}
  {{- with index . 3 }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with index . 2 }}
annotations:
  {{- include "caveau.yaml" (list $root .) | nindent 2 }}
{{- end }}
{{- end }}

{{/* Renders a value that is either YAML or a template string. Arguments: the root context and the value. */}}
{{- define "caveau.yaml" -}}
{{- $value := index . 1 -}}
{{- if kindIs "string" $value }}{{ tpl $value (index . 0) | trim }}{{ else }}{{ toYaml $value }}{{ end }}
{{- end }}

{{/* The deployment mode: external (no server is installed), dev, ha or standalone. */}}
{{- define "caveau.mode" -}}
{{- $server := .Values.server -}}
{{- $enabled := ternary .Values.global.enabled $server.enabled (eq (toString $server.enabled) "-") -}}
{{- if or .Values.global.externalVaultAddr .Values.injector.externalVaultAddr (ne (toString $enabled) "true") -}}
external
{{- else if eq (toString $server.dev.enabled) "true" -}}
dev
{{- else if or (eq (toString $server.ha.enabled) "true") (gt (int .Values.replicas) 1) -}}
ha
{{- else if eq (toString $server.standalone.enabled) "false" -}}
external
{{- else -}}
standalone
{{- end -}}
{{- end }}

{{- define "caveau.replicas" -}}
{{- $ha := .Values.server.ha -}}
{{- if ne (include "caveau.mode" .) "ha" }}1{{ else if eq (toString $ha.enabled) "true" }}{{ int $ha.replicas }}
{{- else }}{{ int .Values.replicas }}{{ end }}
{{- end }}

{{/* The server configuration from the values, as HCL or JSON. Empty if the chart generates it. */}}
{{- define "caveau.given" -}}
{{- $server := .Values.server -}}
{{- $mode := include "caveau.mode" . -}}
{{- $config := "" -}}
{{- if and (eq $mode "ha") (eq (toString $server.ha.raft.enabled) "true") }}
{{- $config = $server.ha.raft.config }}
{{- else if eq $mode "ha" }}
{{- $config = $server.ha.config }}
{{- else if eq $mode "standalone" }}
{{- $config = $server.standalone.config }}
{{- end }}
{{- if kindIs "map" $config }}{{ toPrettyJson $config }}{{ else }}{{ $config }}{{ end }}
{{- end }}

{{/* The Secret with the PostgreSQL connection URL. After `helm upgrade --reuse-values`, `postgresql` can be missing. */}}
{{- define "caveau.databaseSecret" -}}
{{- if has (include "caveau.mode" .) (list "ha" "standalone") }}{{ (.Values.postgresql).secretName }}{{ end }}
{{- end }}

{{/* The storage backend. Empty if the chart generates a configuration with Raft storage. */}}
{{- define "caveau.store" -}}
{{- if and (include "caveau.databaseSecret" .) (not (include "caveau.given" .)) }}postgresql{{ end }}
{{- regexFind "(?m)(^\\s*(storage|backend)\\s+\"\\w+\"|\"(storage|backend)\"\\s*:\\s*[[{\\s]+\"\\w+\")" (include "caveau.given" .) | regexFind "\\w+\"$" | trimAll "\"" }}
{{- end }}

{{/*
Whether each pod has a data volume. Database storage needs none, but the volumes of an existing StatefulSet cannot be
changed.
*/}}
{{- define "caveau.claims" -}}
{{- if and .Values.server.dataStorage.enabled (ne (include "caveau.mode" .) "dev") -}}
{{- $existing := lookup "apps/v1" "StatefulSet" (include "caveau.namespace" .) (include "caveau.fullname" .) -}}
{{- $kept := dig "spec" "volumeClaimTemplates" list $existing | toJson | contains "\"name\":\"data\"" -}}
{{- if or $kept (not (has (include "caveau.store" .) (list "postgresql" "inmem"))) }}true{{ end }}
{{- end }}
{{- end }}

{{/* The mount path of the data volume. */}}
{{- define "caveau.data" -}}
{{- default (ternary "/vault/data" "/var/lib/caveau" (ne (include "caveau.given" .) "")) .Values.server.dataStorage.mountPath }}
{{- end }}

{{- define "caveau.createsAccount" -}}
{{- $given := .Values.server.serviceAccount.create -}}
{{- if eq (toString (ternary .Values.serviceAccount.create $given (kindIs "invalid" $given))) "true" }}true{{ end }}
{{- end }}

{{- define "caveau.serviceAccount" -}}
{{- $name := default .Values.serviceAccount.name .Values.server.serviceAccount.name -}}
{{- default (ternary (include "caveau.fullname" .) "default" (ne (include "caveau.createsAccount" .) "")) $name }}
{{- end }}

{{/* Whether the server labels its pods. */}}
{{- define "caveau.registers" -}}
{{- /* Also for a single server: the services select by these labels as soon as nodes are added. */ -}}
{{- $mode := include "caveau.mode" . -}}
{{- $given := include "caveau.given" . -}}
{{- $wanted := or (eq $mode "ha") (and (eq $mode "standalone") (not $given)) (contains "service_registration" $given) -}}
{{- if and $wanted (eq (toString .Values.server.serviceAccount.serviceDiscovery.enabled) "true") }}true{{ end }}
{{- end }}

{{- define "caveau.reviews" -}}
{{- if eq (toString .Values.server.authDelegator.enabled) "true" }}true{{ end }}
{{- end }}

{{- define "caveau.scheme" -}}
{{- $given := include "caveau.given" . -}}
{{- $disabled := not .Values.tls.enabled -}}
{{- if eq (include "caveau.mode" .) "dev" }}
{{- $disabled = true }}
{{- else if kindIs "bool" .Values.global.tlsDisable }}
{{- $disabled = .Values.global.tlsDisable }}
{{- else if $given }}
{{- $disabled = not (contains "tls_cert_file" $given) }}
{{- end }}
{{- ternary "http" "https" $disabled }}
{{- end }}

{{/* The Secret with the certificate, and whether the chart creates it. */}}
{{- define "caveau.createsCertificate" -}}
{{- if and (has (include "caveau.mode" .) (list "ha" "standalone")) (eq (include "caveau.scheme" .) "https") (not .Values.tls.secretName) (not (include "caveau.given" .)) }}true{{ end }}
{{- end }}

{{- define "caveau.certificate" -}}
{{- if include "caveau.createsCertificate" . }}{{ include "caveau.named" (list . "-tls") }}
{{- else if eq (include "caveau.scheme" .) "https" }}{{ .Values.tls.secretName }}{{ end }}
{{- end }}

{{/*
The Secret with the unseal key, and whether the chart creates it. An upgrade keeps the existing seal even if the
certificate settings change, because the server could not decrypt its data with a different seal.
*/}}
{{- define "caveau.createsKeys" -}}
{{- $kept := lookup "v1" "Secret" (include "caveau.namespace" .) (include "caveau.named" (list . "-keys")) -}}
{{- $new := and (ne (include "caveau.isNew" .) "") (ne (or (include "caveau.createsCertificate" .) (include "caveau.setup" .)) "") -}}
{{- $generate := ternary (or (ne (len $kept) 0) $new) .Values.seal.generate (kindIs "invalid" .Values.seal.generate) -}}
{{- if and $generate (has (include "caveau.mode" .) (list "ha" "standalone")) (not .Values.seal.secretName) (not (include "caveau.given" .)) }}true{{ end }}
{{- end }}

{{- define "caveau.keys" -}}
{{- if include "caveau.createsKeys" . }}{{ include "caveau.named" (list . "-keys") }}{{ else }}{{ .Values.seal.secretName }}{{ end }}
{{- end }}

{{/* The quoted ID of an unseal key. The argument is its value, which is empty for the first key. */}}
{{- define "caveau.keyId" -}}
{{- /* A number from a file or from --reuse-values is a float, so a date would become 2.0270102e+07. */}}
{{- ternary (int64 .) . (kindIs "float64" .) | default "chart" | quote }}
{{- end }}

{{- define "caveau.host" -}}
{{- printf "%s.%s.svc" (include "caveau.fullname" .) (include "caveau.namespace" .) }}
{{- end }}

{{- define "caveau.port" -}}
{{- default .Values.service.port .Values.server.service.port | int }}
{{- end }}

{{/* The URL that clients in the cluster use. */}}
{{- define "caveau.address" -}}
{{- default (printf "%s://%s:%s" (include "caveau.scheme" .) (include "caveau.host" .) (include "caveau.port" .)) (default .Values.apiAddr .Values.server.ha.apiAddr) }}
{{- end }}

{{- define "caveau.certified" -}}
{{- default (include "caveau.host" .) .Values.tls.serverName }}
{{- end }}

{{- define "caveau.internal" -}}
{{- include "caveau.named" (list . "-internal") }}
{{- end }}

{{- define "caveau.nodes" -}}
{{- printf "%s.%s.svc" (include "caveau.internal" .) (include "caveau.namespace" .) }}
{{- end }}

{{- define "caveau.pullSecrets" -}}
{{- with default .Values.imagePullSecrets .Values.global.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ kindIs "string" . | ternary . (get (kindIs "map" . | ternary . dict) "name") }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The Kubernetes settings of a probe. Arguments: the user's settings and the defaults. */}}
{{- define "caveau.timing" -}}
{{- $given := index . 0 -}}
{{- $defaults := index . 1 -}}
{{- range $name := list "initialDelaySeconds" "periodSeconds" "timeoutSeconds" "successThreshold" "failureThreshold" }}
{{- with default (get $defaults .) (get $given .) }}
{{ $name }}: {{ int . }}
{{- end }}
{{- end }}
{{- end }}

{{/* A server probe. Arguments: the root context, the user's settings, the default path and the default timing. */}}
{{- define "caveau.probe" -}}
{{- $given := index . 1 -}}
{{- if $given.execCommand -}}
exec:
  command:
    {{- toYaml $given.execCommand | nindent 4 }}
{{- else -}}
httpGet:
  path: {{ default (index . 2) $given.path }}
  port: {{ default "api" $given.port }}
  scheme: {{ include "caveau.scheme" (index . 0) | upper }}
{{- end }}
{{- include "caveau.timing" (list $given (index . 3)) }}
{{- end }}

{{- define "caveau.alive" -}}
/v1/sys/health?standbyok=true&perfstandbyok=true&sealedcode=204&uninitcode=204&removedcode=204&haunhealthycode=204
{{- end }}

{{- define "caveau.check" -}}
{{- include "caveau.checkSetup" . }}
{{- include "caveau.checkUpgrade" . }}
{{- if and .Values.seal.previousSecretName (or (not .Values.seal.secretName) (eq .Values.seal.secretName .Values.seal.previousSecretName) (eq (include "caveau.keyId" .Values.seal.keyId) (include "caveau.keyId" .Values.seal.previousKeyId))) }}
{{- fail "seal.previousSecretName needs a new Secret in seal.secretName, and a seal.keyId that differs from seal.previousKeyId" }}
{{- end }}
{{- if and (eq (include "caveau.scheme" .) "http") (not .Values.tls.enabled) (not .Values.tls.allowClearText) (not .Values.global.tlsDisable) (not (include "caveau.given" .)) (ne (include "caveau.mode" .) "dev") }}
{{- fail "without TLS tokens and secrets can be read on the way: set tls.allowClearText=true if something else encrypts" }}
{{- end }}
{{- $store := include "caveau.store" . }}
{{- if not (has $store (list "" "raft" "file" "sqlite" "postgresql" "inmem")) }}
{{- fail (printf "storage %q is not part of Caveau: set server.ha.raft.enabled=true, or leave out server.ha.config" $store) }}
{{- end }}
{{- if include "caveau.databaseSecret" . }}
{{- if or (ne $store "postgresql") (eq (toString .Values.server.ha.raft.enabled) "true") }}
{{- fail "postgresql.secretName is set, but other values select another storage backend: check server.ha.raft.enabled and server.*.config" }}
{{- end }}
{{- if .Values.seal.peer }}
{{- fail "seal.peer needs Raft storage: with postgresql.secretName, use auto-unseal or unseal every pod with key shares" }}
{{- end }}
{{- end }}
{{- end }}

{{/* Lists values that have no effect because their names are unknown. */}}
{{- define "caveau.ignored" -}}
{{- $server := list "affinity" "annotations" "auditStorage" "authDelegator" "dataStorage" "dev" "enabled" "extraArgs" "extraContainers" "extraEnvironmentVars" "extraInitContainers" "extraLabels" "extraPorts" "extraSecretEnvironmentVars" "extraVolumes" "gid" "ha" "hostAliases" "hostNetwork" "httproute" "image" "includeConfigAnnotation" "ingress" "listenerset" "livenessProbe" "logFormat" "logLevel" "networkPolicy" "nodeSelector" "persistentVolumeClaimRetentionPolicy" "podManagementPolicy" "postStart" "preStop" "preStopSleepSeconds" "priorityClassName" "readinessProbe" "resources" "route" "service" "serviceAccount" "shareProcessNamespace" "standalone" "statefulSet" "terminationGracePeriodSeconds" "tolerations" "topologySpreadConstraints" "uid" "updateStrategyType" "volumeMounts" "volumes" }}
{{- $global := list "commonLabels" "enabled" "externalVaultAddr" "imagePullSecrets" "namespace" "openshift" "serverTelemetry" "tlsDisable" }}
{{- $found := list }}
{{- range $name, $_ := .Values.server }}{{ if not (has $name $server) }}{{ $found = append $found (printf "server.%s" $name) }}{{ end }}{{ end }}
{{- range $name, $_ := .Values.global }}{{ if not (has $name $global) }}{{ $found = append $found (printf "global.%s" $name) }}{{ end }}{{ end }}
{{- join ", " $found }}
{{- end }}
