{{/* Whether the server sets itself up completely. After `helm upgrade --reuse-values`, `setup` can be missing. */}}
{{- define "caveau.setup" -}}
{{- if (.Values.setup).enabled }}true{{ end }}
{{- end }}

{{/* Whether a new server with its unseal key in a Secret initializes itself. */}}
{{- define "caveau.initializesItself" -}}
{{- if or (include "caveau.setup" .) (eq (include "caveau.mode" .) "standalone") }}true{{ end }}
{{- end }}

{{/* Whether this installs a new server. After a failed hook, Helm counts the next attempt as an upgrade. */}}
{{- define "caveau.isNew" -}}
{{- $namespace := include "caveau.namespace" . }}
{{- $name := include "caveau.fullname" . }}
{{- if .Release.IsInstall }}true
{{- else if include "caveau.setup" . }}
{{- if not (or (lookup "v1" "ConfigMap" $namespace $name) (lookup "apps/v1" "StatefulSet" $namespace $name)) }}true{{ end }}
{{- end }}
{{- end }}

{{/* Without the setup, a new pod may start sealed, so the operator decides when to replace each one. */}}
{{- define "caveau.updateStrategy" -}}
{{- default (ternary "OnDelete" "RollingUpdate" (empty (include "caveau.setup" .))) .Values.server.updateStrategyType }}
{{- end }}

{{/* The ConfigMap in which the server records that it is initialized. Empty if it keeps no record. */}}
{{- define "caveau.record" -}}
{{- $durable := or (include "caveau.claims" .) (include "caveau.databaseSecret" .) }}
{{- if and $durable (include "caveau.keys" .) (include "caveau.registers" .) (not (include "caveau.given" .)) }}
{{- include "caveau.named" (list . "-initialized") }}
{{- end }}
{{- end }}

{{/* The URL of the Ingress, if there is one with a fixed host. */}}
{{- define "caveau.publicAddress" -}}
{{- $host := "" }}
{{- if .Values.ingress.enabled }}
{{- $host = .Values.ingress.host }}
{{- else if and .Values.server.ingress.enabled .Values.server.ingress.hosts }}
{{- $host = (first .Values.server.ingress.hosts).host }}
{{- end }}
{{- if and $host (not (contains "*" $host)) }}https://{{ tpl $host . }}{{ end }}
{{- end }}

{{- define "caveau.setupRequests" -}}
# With -chart-setup, the requests of "caveau setup" run before these.
initialize "kubernetes" {
  request "enable" {
    operation = "update"
    path      = "sys/auth/kubernetes"
    data      = { type = "kubernetes" }
  }
  request "configure" {
    operation = "update"
    path      = "auth/kubernetes/config"
    data      = { kubernetes_host = "https://kubernetes.default.svc" }
  }
}

# Each of these requests runs again when it changes.
initialize "values" {
  {{- with default (include "caveau.publicAddress" .) .Values.setup.address }}
  request "address" {
    operation = "update"
    path      = "sys/config/address"
    data      = { address = {{ quote . }} }
  }
  {{- end }}
  request "snapshots" {
    operation = "update"
    path      = "sys/storage/raft/snapshot-auto/config/daily"
    data      = { path_prefix = "/backups/snapshots", local_mount_point = "/backups" }
  }
  {{- $s3 := default dict .Values.setup.s3 }}
  {{- if $s3.bucket }}
  request "s3" {
    operation = "update"
    path      = "sys/storage/raft/snapshot-auto/config/s3"
    data = {
      storage_type    = "aws-s3"
      interval        = "24h"
      retain          = 14
      keep_latest     = true
      path_prefix     = {{ default (include "caveau.fullname" .) $s3.prefix | quote }}
      aws_s3_bucket   = {{ quote $s3.bucket }}
      aws_s3_region   = {{ default "" $s3.region | quote }}
      aws_s3_endpoint = {{ default "" $s3.endpoint | quote }}

      aws_s3_force_path_style = {{ not (empty $s3.endpoint) }}
    }
  }
  {{- end }}
}
{{- end }}

{{- define "caveau.checkSetup" -}}
{{- if not (include "caveau.setup" .) }}
{{- if or ((.Values.setup).s3).bucket (.Values.setup).address }}{{ fail "setup.s3 and setup.address need setup.enabled=true" }}{{ end }}
{{- else if or (include "caveau.given" .) (not (has (include "caveau.mode" .) (list "ha" "standalone"))) }}
{{- fail "setup.enabled needs the chart's own server configuration: remove server.*.config, server.dev and externalVaultAddr" }}
{{- else if not (include "caveau.keys" .) }}
{{- fail "setup.enabled needs an unseal key in a Secret. If that was deleted, restore it. Otherwise, set seal.generate=true or seal.secretName, which is a seal migration for an existing server" }}
{{- else if not (include "caveau.record" .) }}
{{- fail "setup.enabled needs server.dataStorage.enabled and server.serviceAccount.serviceDiscovery.enabled" }}
{{- else if and (.Values.setup.s3).secretName (not .Values.setup.s3.bucket) }}
{{- fail "setup.s3.secretName needs setup.s3.bucket" }}
{{- end }}
{{- end }}
