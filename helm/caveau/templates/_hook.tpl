{{/* The names of the Secrets that the chart creates, as a JSON object with the keys "keys" and "tls". */}}
{{- define "caveau.generatedSecrets" -}}
{{- $names := dict }}
{{- if include "caveau.createsKeys" . }}{{ $_ := set $names "keys" (include "caveau.keys" .) }}{{ end }}
{{- if include "caveau.createsCertificate" . }}{{ $_ := set $names "tls" (include "caveau.certificate" .) }}{{ end }}
{{- toJson $names }}
{{- end }}

{{/*
Whether Helm creates the missing Secrets itself, which needs no hooks, no permission to create Roles, and no particular
image. That is safe only if Helm sees the cluster, where even an empty list has fields, and no server needs a lost key.
*/}}
{{- define "caveau.rendersSecrets" -}}
{{- $namespace := include "caveau.namespace" . }}
{{- if and (not (include "caveau.setup" .)) (lookup "v1" "Service" $namespace "") }}
{{- $name := include "caveau.fullname" . }}
{{- if not (or (lookup "apps/v1" "StatefulSet" $namespace $name) (lookup "v1" "Pod" $namespace (printf "%s-0" $name))) }}true{{ end }}
{{- end }}
{{- end }}

{{/* The DNS names of the generated certificate, as a JSON array. */}}
{{- define "caveau.hostNames" -}}
{{- $short := include "caveau.fullname" . }}
{{- $host := include "caveau.host" . }}
{{- $nodes := include "caveau.nodes" . }}
{{- $names := list (include "caveau.certified" .) $host (printf "%s.cluster.local" $host) (trimSuffix ".svc" $host) $short "localhost" }}
{{- range list "-active" "-standby" "-ui" }}
{{- $names = append $names (printf "%s.%s.svc" (include "caveau.named" (list $ .)) (include "caveau.namespace" $)) }}
{{- end }}
{{- $names = concat $names (list $nodes (printf "*.%s" $nodes) (printf "*.%s" (include "caveau.internal" .))) }}
{{- toJson (uniq $names) }}
{{- end }}

{{/* The argument of the hook: see installer/chart_hook.py. */}}
{{- define "caveau.hookPlan" -}}
{{- $short := include "caveau.fullname" . }}
{{- $names := concat (include "caveau.hostNames" . | fromJsonArray) (list "127.0.0.1" "::1") }}
{{- $secrets := include "caveau.generatedSecrets" . | fromJson }}
{{- $labels := merge (include "caveau.selector" . | fromYaml) (default dict .Values.global.commonLabels) }}
{{- $record := and (include "caveau.setup" .) (include "caveau.record" .) }}
{{- toJson (dict "keys" (get $secrets "keys") "tls" (get $secrets "tls") "record" $record "initializes_itself" (ne (include "caveau.initializesItself" .) "") "first_pod" (printf "%s-0" $short) "host_names" (uniq $names) "labels" $labels) }}
{{- end }}

{{- define "caveau.hookPod" -}}
{{- $server := .Values.server -}}
metadata:
  # The Services must not select this pod, and a sidecar would keep it from finishing.
  labels:
    {{- $labels := dict "app.kubernetes.io/name" (include "caveau.named" (list . "-hook")) "sidecar.istio.io/inject" "false" }}
    {{- merge $labels (default dict .Values.global.commonLabels) | toYaml | nindent 4 }}
  annotations:
    linkerd.io/inject: disabled
spec:
  restartPolicy: Never
  serviceAccountName: {{ include "caveau.named" (list . "-hook") }}
  automountServiceAccountToken: true
  enableServiceLinks: false
  {{- with include "caveau.pullSecrets" . }}
  {{- trim . | nindent 2 }}
  {{- end }}
  securityContext:
    {{- if $server.statefulSet.securityContext.pod }}
    {{- include "caveau.yaml" (list . $server.statefulSet.securityContext.pod) | nindent 4 }}
    {{- else }}
    runAsNonRoot: true
    {{- if not .Values.global.openshift }}
    runAsUser: {{ int $server.uid }}
    runAsGroup: {{ int $server.gid }}
    {{- end }}
    seccompProfile:
      type: RuntimeDefault
    {{- end }}
  containers:
    - name: hook
      image: {{ include "caveau.image" . | quote }}
      imagePullPolicy: {{ default .Values.image.pullPolicy $server.image.pullPolicy }}
      command: [python, -I, -m, caveau.installer.chart_hook]
      args: [{{ include "caveau.hookPlan" . | quote }}]
      workingDir: /
      terminationMessagePolicy: FallbackToLogsOnError
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      {{- with default .Values.resources $server.resources }}
      resources:
        {{- toYaml . | nindent 8 }}
      {{- end }}
  {{- range $field := list "nodeSelector" "tolerations" }}
  {{- with default (get $.Values $field) (get $server $field) }}
  {{ $field }}:
    {{- include "caveau.yaml" (list $ .) | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- with (include "caveau.yaml" (list . (default .Values.affinity $server.affinity)) | fromYaml).nodeAffinity }}
  affinity:
    nodeAffinity:
      {{- toYaml . | nindent 6 }}
  {{- end }}
{{- end }}
