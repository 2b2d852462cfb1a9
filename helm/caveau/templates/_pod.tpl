{{/* The server image. A Vault or OpenBao image in the values is ignored. */}}
{{- define "caveau.image" -}}
{{- $given := .Values.server.image -}}
{{- $foreign := or (not $given.repository) (regexMatch "(^|/)(vault|openbao)[^/]*$" (toString $given.repository)) -}}
{{- $image := ternary .Values.image $given $foreign -}}
{{ $image.repository }}:{{ default .Chart.AppVersion $image.tag }}
{{- end }}

{{/* The server's environment variables, ordered so that later ones can refer to earlier ones. */}}
{{- define "caveau.environment" -}}
{{- $server := .Values.server -}}
{{- $given := include "caveau.given" . -}}
{{- $scheme := include "caveau.scheme" . -}}
{{- range $name, $field := dict "HOSTNAME" "metadata.name" "HOST_IP" "status.hostIP" "POD_IP" "status.podIP" "VAULT_K8S_NAMESPACE" "metadata.namespace" "VAULT_K8S_POD_NAME" "metadata.name" }}
- name: {{ $name }}
  valueFrom:
    fieldRef:
      fieldPath: {{ $field }}
{{- end }}
{{- if ne (toString $server.ha.raft.setNodeId) "false" }}
- name: VAULT_RAFT_NODE_ID
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
{{- end }}
- name: VAULT_CLUSTER_ADDR
  value: {{ default (printf "https://$(VAULT_K8S_POD_NAME).%s:8201" (include "caveau.nodes" .)) $server.ha.clusterAddr }}
- name: VAULT_ADDR
  value: {{ $scheme }}://127.0.0.1:8200
{{- if $given }}
- name: VAULT_API_ADDR
  value: {{ default (printf "%s://$(POD_IP):8200" $scheme) $server.ha.apiAddr }}
{{- end }}
- name: HOME
  value: /tmp
{{- if ne (toString $server.service.enabled) "false" }}
- name: CAVEAU_SERVICE_ADDR
  value: {{ $scheme }}://{{ include "caveau.host" . }}:{{ include "caveau.port" . }}
{{- end }}
{{- with include "caveau.record" . }}
- name: CAVEAU_CHART_RECORD
  value: {{ . }}
{{- end }}
{{- if include "caveau.setup" . }}
- name: CAVEAU_CHART_PODS
  value: {{ range until (int (include "caveau.replicas" .)) }}{{ include "caveau.fullname" $ }}-{{ . }} {{ end }}
{{- with $secret := (.Values.setup.s3).secretName }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
- name: {{ . }}
  valueFrom:
    secretKeyRef:
      name: {{ quote $secret }}
      key: {{ . }}
{{- end }}
{{- end }}
{{- end }}
{{- with (.Values.notify).secretName }}
{{- $secret := . }}
{{- range $name, $key := dict "CAVEAU_NOTIFY_URLS" "urls" "CAVEAU_HEARTBEAT_URL" "heartbeat_url" }}
- name: {{ $name }}
  valueFrom:
    secretKeyRef:
      name: {{ quote $secret }}
      key: {{ $key }}
      optional: true
{{- end }}
{{- end }}
{{- with include "caveau.databaseSecret" . }}
- name: VAULT_PG_CONNECTION_URL
  valueFrom:
    secretKeyRef:
      name: {{ quote . }}
      key: {{ default "uri" $.Values.postgresql.secretKey | quote }}
{{- end }}
{{- if eq (include "caveau.store" .) "postgresql" }}
{{- /* Snapshots of a database are staged in temporary files, for which the volume at /tmp is too small. */}}
- name: TMPDIR
  value: {{ include "caveau.data" . | quote }}
{{- /* A restore saves the data that it replaces here. The working directory may be read-only. */}}
- name: STATE_DIRECTORY
  value: {{ include "caveau.data" . | quote }}
{{- end }}
{{- with $server.logLevel }}
- name: VAULT_LOG_LEVEL
  value: {{ . }}
{{- end }}
{{- with $server.logFormat }}
- name: VAULT_LOG_FORMAT
  value: {{ . }}
{{- end }}
{{- if eq (include "caveau.mode" .) "dev" }}
- name: VAULT_DEV_ROOT_TOKEN_ID
  value: {{ $server.dev.devRootToken | quote }}
- name: VAULT_DEV_LISTEN_ADDRESS
  value: {{ .Values.listenAddress | quote }}
{{- end }}
{{- if include "caveau.certificate" . }}
- name: VAULT_TLS_SERVER_NAME
  value: {{ include "caveau.certified" . | quote }}
{{- $caKey := default (and (include "caveau.createsCertificate" .) "ca.crt") .Values.tls.caKey }}
- name: {{ if $caKey }}VAULT_CACERT{{ else }}VAULT_CAPATH{{ end }}
  value: /etc/caveau-tls/{{ $caKey }}
{{- end }}
{{- end }}

{{/* A per-pod volume claim. Arguments: the root context, the volume's name and its settings. */}}
{{- define "caveau.claim" -}}
{{- $volume := index . 2 -}}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata:
    name: {{ index . 1 }}
    {{- with $volume.annotations }}
    annotations:
      {{- include "caveau.yaml" (list (index $ 0) .) | nindent 6 }}
    {{- end }}
    {{- with $volume.labels }}
    labels:
      {{- include "caveau.yaml" (list (index $ 0) .) | nindent 6 }}
    {{- end }}
  spec:
    accessModes: [{{ default "ReadWriteOnce" $volume.accessMode }}]
    {{- with $volume.storageClass }}
    storageClassName: {{ . }}
    {{- end }}
    resources:
      requests:
        storage: {{ $volume.size }}
{{- end }}
