{{/*
A Service for the API. Arguments: the root context, the name suffix, annotations, additional selector labels, the node
port, and whether to include pods that are not ready.
*/}}
{{- define "caveau.service" }}
{{- $root := index . 0 }}
{{- $service := $root.Values.server.service }}
{{- $type := default $root.Values.service.type $service.type }}
{{- $annotations := index . 2 }}
{{- with include "caveau.transport" $root }}
{{- $own := include "caveau.yaml" (list $root (default dict $annotations)) | fromYaml }}
{{- $annotations = merge $own (dict "traefik.ingress.kubernetes.io/service.serverstransport" .) }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  {{- include "caveau.metadata" (list $root (index . 1) $annotations (index . 3)) | nindent 2 }}
spec:
  type: {{ $type }}
  {{- with $service.clusterIP }}
  clusterIP: {{ . }}
  {{- end }}
  {{- if index . 5 }}
  publishNotReadyAddresses: true
  {{- end }}
  {{- with include "caveau.addresses" (list $type $service.ipFamilyPolicy $service.ipFamilies $service.externalTrafficPolicy) }}
  {{- trim . | nindent 2 }}
  {{- end }}
  selector:
    {{- if ne (toString $service.instanceSelector.enabled) "false" }}
    {{- include "caveau.selector" $root | nindent 4 }}
    {{- else }}
    app.kubernetes.io/name: {{ include "caveau.name" $root }}
    {{- end }}
    {{- with index . 3 }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  ports:
    - name: {{ include "caveau.scheme" $root }}
      port: {{ include "caveau.port" $root }}
      targetPort: {{ $service.targetPort }}
      {{- if and (index . 4) (ne $type "ClusterIP") }}
      nodePort: {{ int (index . 4) }}
      {{- end }}
{{- end }}

{{/* Arguments: the service type, IP family policy, IP families and external traffic policy. */}}
{{- define "caveau.addresses" -}}
{{- with index . 1 }}
ipFamilyPolicy: {{ . }}
{{- end }}
{{- with index . 2 }}
ipFamilies: {{ toJson . }}
{{- end }}
{{- if and (index . 3) (ne (index . 0) "ClusterIP") }}
externalTrafficPolicy: {{ index . 3 }}
{{- end }}
{{- end }}

{{/*
The backend service of an ingress or route. Arguments: the root context, and whether to target the active node.
*/}}
{{- define "caveau.behind" -}}
{{- $active := and (eq (include "caveau.mode" (index . 0)) "ha") (eq (toString (index . 1)) "true") -}}
{{- include "caveau.named" (list (index . 0) (ternary "-active" "" $active)) }}
{{- end }}

{{/*
Traefik's name for the chart's ServersTransport, if there is one. Without it, Traefik cannot verify the server, and returns
500. An existing Ingress gets it only on request, because its owner may have configured Traefik in another way. Without
access to the cluster, as under Argo CD, Helm cannot tell whether an Ingress exists, and even a list of Services is empty.
*/}}
{{- define "caveau.transport" -}}
{{- $namespace := include "caveau.namespace" . }}
{{- $name := include "caveau.fullname" . }}
{{- $reference := printf "%s-%s@kubernetescrd" $namespace (include "caveau.named" (list . "-traefik")) }}
{{- $wanted := .Values.ingress.traefik }}
{{- if and (kindIs "invalid" $wanted) (or .Values.ingress.enabled .Values.server.ingress.enabled) (include "caveau.createsCertificate" .) }}
{{- $class := coalesce .Values.ingress.className .Values.server.ingress.ingressClassName "traefik" }}
{{- $own := toJson (list .Values.service .Values.server.service) | contains "service.serverstransport" }}
{{- if and (.Capabilities.APIVersions.Has "traefik.io/v1alpha1/ServersTransport") (contains "traefik" $class) (not $own) }}
{{- $kept := lookup "v1" "Service" $namespace $name | toJson | contains $reference }}
{{- $isNew := and (lookup "v1" "Service" $namespace "") (not (lookup "networking.k8s.io/v1" "Ingress" $namespace $name)) }}
{{- $wanted = or $kept $isNew }}
{{- end }}
{{- end }}
{{- if and $wanted (include "caveau.certificate" .) }}{{ $reference }}{{ end }}
{{- end }}
