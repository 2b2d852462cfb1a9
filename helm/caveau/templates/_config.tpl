{{/*
The server configuration, with the value unauthenticatedAccess unless the user's configuration has that setting.
*/}}
{{- define "caveau.config" -}}
{{- $config := include "caveau.baseConfig" . -}}
{{- $chosen := kindIs "slice" .Values.unauthenticatedAccess -}}
{{- $access := toJson (default list .Values.unauthenticatedAccess) -}}
{{- if regexMatch "(?m)^[^#\n]*enable_unauthenticated_access" $config -}}
{{- if $chosen }}{{ fail "unauthenticatedAccess: the configuration already sets enable_unauthenticated_access" }}{{ end -}}
{{- $config -}}
{{- else if hasPrefix "{" (trim $config) -}}
{{- if $chosen }}{{ fail "unauthenticatedAccess: set enable_unauthenticated_access in your JSON configuration instead" }}{{ end -}}
{{- $config -}}
{{- else -}}
{{- printf "%s\n\nenable_unauthenticated_access = %s" $config $access -}}
{{- end -}}
{{- end }}

{{- define "caveau.baseConfig" -}}
{{- $given := include "caveau.given" . -}}
{{- if $given -}}
{{/* Cluster members are discovered through DNS, which needs no permission to list pods. */}}
{{- regexReplaceAll "(auto_join\\s*=\\s*)\"provider=k8s(\\\\.|[^\"\\\\])*\"" (tpl $given .) (printf "${1}%q" (include "caveau.nodes" .)) }}
{{- else -}}
{{- $several := eq (include "caveau.mode" .) "ha" -}}
{{- $scheme := include "caveau.scheme" . -}}
{{- $monitor := .Values.serverTelemetry.serviceMonitor -}}
{{- if include "caveau.databaseSecret" . -}}
# The pod's environment has the connection URL, which contains the password.
storage "postgresql" {
  ha_enabled = true
}
{{- else -}}
storage "raft" {
  path = "{{ include "caveau.data" . }}/data"
  {{- if $several }}
  retry_join {
    auto_join        = {{ include "caveau.nodes" . | quote }}
    auto_join_scheme = {{ $scheme | quote }}
    {{- if eq $scheme "https" }}
    leader_tls_servername = {{ include "caveau.certified" . | quote }}
    leader_ca_cert_file = "/etc/caveau-tls/{{ .Values.tls.caKey }}"
    {{- end }}
  }
  {{- end }}
}
{{- end }}

listener "tcp" {
  address = {{ .Values.listenAddress | quote }}
  {{- if eq $scheme "https" }}
  tls_cert_file = "/etc/caveau-tls/tls.crt"
  tls_key_file  = "/etc/caveau-tls/tls.key"
  {{- else }}
  tls_disable = true
  {{- end }}
  {{- if and (or $monitor.enabled .Values.global.serverTelemetry.prometheusOperator) (not $monitor.authorization) }}
  telemetry {
    unauthenticated_metrics_access = true
  }
  {{- end }}
}

api_addr = {{ include "caveau.address" . | quote }}
{{- if or (eq (toString .Values.ui.enabled) "true") (include "caveau.setup" .) }}
ui = true
{{- end }}
{{- if include "caveau.registers" . }}

service_registration "kubernetes" {}
{{- end }}
{{- if include "caveau.keys" . }}

seal "static" {
  current_key_id = {{ include "caveau.keyId" .Values.seal.keyId }}
  current_key    = "file:///run/caveau/unseal.key"
  {{- if .Values.seal.previousSecretName }}

  previous_key_id = {{ include "caveau.keyId" .Values.seal.previousKeyId }}
  previous_key    = "file:///run/caveau-previous/unseal.key"
  {{- end }}
}
{{- if include "caveau.setup" . }}

{{ include "caveau.setupRequests" . }}
{{- else if not $several }}

initial_recovery_key_file = "/run/caveau/recovery.key"

initialize "first" {
  request "policy" {
    operation = "update"
    path      = "sys/policies/acl/admin"
    data = {
      policy = "path \"*\" { capabilities = [\"create\", \"read\", \"update\", \"patch\", \"delete\", \"list\", \"scan\", \"subscribe\", \"sudo\"] subscribe_event_types = [\"*\"] }"
    }
  }
  request "passwords" {
    operation = "update"
    path      = "sys/auth/userpass"
    data      = { type = "userpass" }
  }
  request "admin" {
    operation = "update"
    path      = "auth/userpass/users/admin"
    data = {
      password       = { eval_source = "file", eval_type = "string", path = "/run/caveau/admin.password" }
      token_policies = ["admin"]

      # The policy "default" lets people only read their own entity, and not change its name or metadata.
      token_no_default_policy = true
    }
  }
}
{{- end }}
{{- end }}
{{- if and .Values.seal.peer $several }}

seal "peer" {}
{{- end }}
{{- with .Values.extraConfig }}
{{ . | trim }}
{{- end }}
{{- end }}
{{- end }}
