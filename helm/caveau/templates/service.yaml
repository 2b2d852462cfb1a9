{{- $mode := include "caveau.mode" . }}
{{- if ne $mode "external" }}
{{- $service := .Values.server.service }}
{{- $published := $service.publishNotReadyAddresses }}
{{- if kindIs "invalid" $published }}
{{- $published = ne (include "caveau.given" .) "" }}
{{- end }}
{{- $annotations := default .Values.service.annotations $service.annotations }}
{{- if ne (toString $service.enabled) "false" }}
{{- include "caveau.service" (list . "" $annotations dict $service.nodePort $published) }}
{{- if eq $mode "ha" }}
{{- if ne (toString $service.active.enabled) "false" }}
{{- /* A node that has crashed is still labelled as active, but is not ready. */}}
---
{{- include "caveau.service" (list . "-active" (default $annotations $service.active.annotations) (dict "vault-active" "true") $service.activeNodePort $service.publishNotReadyAddresses) }}
{{- end }}
{{- if ne (toString $service.standby.enabled) "false" }}
---
{{- include "caveau.service" (list . "-standby" (default $annotations $service.standby.annotations) (dict "vault-active" "false") $service.standbyNodePort $published) }}
{{- end }}
{{- end }}
{{- end }}
---
# Headless service through which pods find each other. It includes sealed pods, so that they can be unsealed.
apiVersion: v1
kind: Service
metadata:
  {{- include "caveau.metadata" (list . "-internal" nil (dict "vault-internal" "true")) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "caveau.selector" . | nindent 4 }}
  ports:
    - name: {{ include "caveau.scheme" . }}
      port: 8200
      targetPort: api
    - name: cluster
      port: 8201
      targetPort: cluster
{{- end }}
{{- if and (eq (toString .Values.ui.enabled) "true") (ne $mode "external") }}
{{- $ui := .Values.ui }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "caveau.metadata" (list . "-ui" $ui.annotations nil) | nindent 2 }}
spec:
  type: {{ $ui.serviceType }}
  publishNotReadyAddresses: {{ $ui.publishNotReadyAddresses }}
  {{- with include "caveau.addresses" (list $ui.serviceType $ui.serviceIPFamilyPolicy $ui.serviceIPFamilies $ui.externalTrafficPolicy) }}
  {{- trim . | nindent 2 }}
  {{- end }}
  {{- if eq $ui.serviceType "LoadBalancer" }}
  {{- with $ui.loadBalancerIP }}
  loadBalancerIP: {{ . }}
  {{- end }}
  {{- with $ui.loadBalancerSourceRanges }}
  loadBalancerSourceRanges:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "caveau.selector" . | nindent 4 }}
    {{- if and $ui.activeVaultPodOnly (eq $mode "ha") }}
    vault-active: "true"
    {{- end }}
  ports:
    - name: {{ include "caveau.scheme" . }}
      port: {{ int $ui.externalPort }}
      targetPort: {{ $ui.targetPort }}
      {{- if and $ui.serviceNodePort (ne $ui.serviceType "ClusterIP") }}
      nodePort: {{ int $ui.serviceNodePort }}
      {{- end }}
{{- end }}
