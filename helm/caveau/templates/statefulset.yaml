{{- $mode := include "caveau.mode" . }}
{{- if ne $mode "external" }}
{{- $server := .Values.server }}
{{- $given := include "caveau.given" . }}
{{- $certificate := include "caveau.certificate" . }}
{{- $keys := ternary "" (include "caveau.keys" .) (or (ne $given "") (eq $mode "dev")) }}
{{- $claims := include "caveau.claims" . }}
{{- $setup := include "caveau.setup" . }}
{{- $checksum := or $server.includeConfigAnnotation (and (eq (include "caveau.updateStrategy" .) "RollingUpdate") (ne $mode "dev")) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "caveau.metadata" (list . "" $server.statefulSet.annotations nil) | nindent 2 }}
spec:
  replicas: {{ include "caveau.replicas" . }}
  serviceName: {{ include "caveau.internal" . }}
  # Pods start in parallel, because none becomes ready until there is a quorum.
  podManagementPolicy: {{ $server.podManagementPolicy }}
  updateStrategy:
    type: {{ include "caveau.updateStrategy" . }}
  {{- with $server.persistentVolumeClaimRetentionPolicy }}
  persistentVolumeClaimRetentionPolicy:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "caveau.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $labels := merge (dict "component" "server") (default dict $server.extraLabels) .Values.podLabels }}
        {{- include "caveau.labels" . | nindent 8 }}
        {{- toYaml $labels | nindent 8 }}
      {{- if or .Values.podAnnotations $server.annotations $checksum }}
      annotations:
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- with $server.annotations }}
        {{- include "caveau.yaml" (list $ .) | nindent 8 }}
        {{- end }}
        {{- if $checksum }}
        vault.hashicorp.com/config-checksum: {{ include "caveau.config" . | sha256sum }}
        {{- end }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "caveau.serviceAccount" . }}
      automountServiceAccountToken: {{ or (ne (include "caveau.registers" .) "") (ne (include "caveau.reviews" .) "") }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ default .Values.terminationGracePeriodSeconds $server.terminationGracePeriodSeconds | int }}
      {{- with include "caveau.pullSecrets" . }}
      {{- trim . | nindent 6 }}
      {{- end }}
      {{- with default .Values.priorityClassName $server.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- if $server.shareProcessNamespace }}
      shareProcessNamespace: true
      {{- end }}
      {{- if $server.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      {{- with $server.hostAliases }}
      hostAliases:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if $server.statefulSet.securityContext.pod }}
      securityContext:
        {{- include "caveau.yaml" (list . $server.statefulSet.securityContext.pod) | nindent 8 }}
      {{- else }}
      securityContext:
        runAsNonRoot: true
        {{- if not .Values.global.openshift }}
        runAsUser: {{ int $server.uid }}
        runAsGroup: {{ int $server.gid }}
        fsGroup: {{ int $server.gid }}
        fsGroupChangePolicy: OnRootMismatch
        {{- end }}
        seccompProfile:
          type: RuntimeDefault
      {{- end }}
      {{- with $server.extraInitContainers }}
      initContainers:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: caveau
          image: {{ include "caveau.image" . | quote }}
          imagePullPolicy: {{ default .Values.image.pullPolicy $server.image.pullPolicy }}
          {{- if or $given $server.extraArgs (eq $mode "dev") }}
          command: ["/bin/sh", "-ec"]
          args:
            - |
              {{- if eq $mode "dev" }}
              exec caveau server -dev{{ with $server.extraArgs }} {{ trim . }}{{ end }}
              {{- else if $given }}
              sed {{ range list "HOST_IP" "POD_IP" "HOSTNAME" "API_ADDR" "TRANSIT_ADDR" "RAFT_ADDR" }}-e "s|{{ . }}|${{ "{" }}{{ . }}:-{{ . }}}|g" {{ end }}/etc/caveau/caveau.hcl >/tmp/caveau.hcl
              exec caveau server -config=/tmp/caveau.hcl{{ with $server.extraArgs }} {{ trim . }}{{ end }}
              {{- else }}
              exec caveau server -config=/etc/caveau{{ if $setup }} -chart-setup=/run/caveau{{ end }}{{ with $server.extraArgs }} {{ trim . }}{{ end }}
              {{- end }}
          {{- else }}
          args: ["server", "-config=/etc/caveau"{{ if $setup }}, "-chart-setup=/run/caveau"{{ end }}]
          {{- end }}
          env:
            {{- range fromYamlArray (include "caveau.environment" .) }}
            {{- if not (hasKey $server.extraEnvironmentVars .name) }}
            - {{ toYaml . | nindent 14 | trim }}
            {{- end }}
            {{- end }}
            {{- range $name, $value := $server.extraEnvironmentVars }}
            - name: {{ $name | replace "." "_" | upper }}
              value: {{ $value | quote }}
            {{- end }}
            {{- range $server.extraSecretEnvironmentVars }}
            - name: {{ .envName }}
              valueFrom:
                secretKeyRef:
                  name: {{ .secretName }}
                  key: {{ .secretKey }}
            {{- end }}
          ports:
            - name: api
              containerPort: 8200
            - name: cluster
              containerPort: 8201
            {{- with $server.extraPorts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          securityContext:
            {{- if $server.statefulSet.securityContext.container }}
            {{- include "caveau.yaml" (list . $server.statefulSet.securityContext.container) | nindent 12 }}
            {{- else }}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
            {{- end }}
          {{- if ne (toString $server.livenessProbe.enabled) "false" }}
          # A node that is sealed, uninitialized, removed from the cluster or on a failing disk counts as alive. A
          # restart would not help, and would discard the key shares submitted so far.
          # A node that heals its storage responds only afterwards, and would begin again after a restart. Kubernetes
          # takes no reports of progress, so the start may last six hours.
          startupProbe:
            {{- include "caveau.probe" (list . dict (include "caveau.alive" .) (dict "periodSeconds" 2 "failureThreshold" 10800)) | nindent 12 }}
          livenessProbe:
            {{- include "caveau.probe" (list . $server.livenessProbe (include "caveau.alive" .) (dict "periodSeconds" 10 "timeoutSeconds" 5 "failureThreshold" 6)) | nindent 12 }}
          {{- end }}
          {{- if ne (toString $server.readinessProbe.enabled) "false" }}
          # A node receives traffic only while it is unsealed. Every node can serve every request.
          readinessProbe:
            {{- include "caveau.probe" (list . $server.readinessProbe "/v1/sys/health?standbyok=true&perfstandbyok=true" (dict "periodSeconds" 5 "timeoutSeconds" 3 "failureThreshold" 2)) | nindent 12 }}
          {{- end }}
          lifecycle:
            # Keep serving requests until the services have removed the terminating pod.
            preStop:
              exec:
                command: {{ default (list "sleep" (toString $server.preStopSleepSeconds)) $server.preStop | toJson }}
            {{- with $server.postStart }}
            postStart:
              exec:
                command: {{ toJson . }}
            {{- end }}
          {{- with default .Values.resources $server.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: data
              mountPath: {{ include "caveau.data" . }}
            {{- if ne $mode "dev" }}
            - name: config
              mountPath: /etc/caveau
              readOnly: true
            {{- end }}
            - name: tmp
              mountPath: /tmp
            {{- if $setup }}
            - name: backups
              mountPath: /backups
            {{- end }}
            {{- if $keys }}
            - name: seal
              mountPath: /run/caveau
              readOnly: true
            {{- if .Values.seal.previousSecretName }}
            - name: previous-seal
              mountPath: /run/caveau-previous
              readOnly: true
            {{- end }}
            {{- end }}
            {{- if $certificate }}
            - name: tls
              mountPath: /etc/caveau-tls
              readOnly: true
            {{- end }}
            {{- if $server.auditStorage.enabled }}
            - name: audit
              mountPath: {{ $server.auditStorage.mountPath }}
            {{- end }}
            {{- range $server.extraVolumes }}
            - name: userconfig-{{ .name }}
              mountPath: {{ default "/vault/userconfig" .path }}/{{ .name }}
              readOnly: true
            {{- end }}
            {{- with $server.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with $server.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        {{- if ne $mode "dev" }}
        - name: config
          configMap:
            name: {{ include "caveau.fullname" . }}
        {{- end }}
        - name: tmp
          emptyDir:
            medium: Memory
            sizeLimit: 16Mi
        {{- if not $claims }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- if $keys }}
        - name: seal
          secret:
            secretName: {{ $keys }}
            defaultMode: 0440
        {{- with .Values.seal.previousSecretName }}
        - name: previous-seal
          secret:
            secretName: {{ quote . }}
            defaultMode: 0440
        {{- end }}
        {{- end }}
        {{- if $certificate }}
        - name: tls
          secret:
            secretName: {{ $certificate }}
            defaultMode: 0440
        {{- end }}
        {{- if and $server.auditStorage.enabled (eq $mode "dev") }}
        - name: audit
          emptyDir: {}
        {{- end }}
        {{- range $server.extraVolumes }}
        - name: userconfig-{{ .name }}
          {{ .type }}:
            {{ ternary "secretName" "name" (eq .type "secret") }}: {{ .name }}
            defaultMode: {{ default 420 .defaultMode | int }}
        {{- end }}
        {{- with $server.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with default .Values.nodeSelector $server.nodeSelector }}
      nodeSelector:
        {{- include "caveau.yaml" (list $ .) | nindent 8 }}
      {{- end }}
      {{- with default .Values.tolerations $server.tolerations }}
      tolerations:
        {{- include "caveau.yaml" (list $ .) | nindent 8 }}
      {{- end }}
      {{- if $server.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- include "caveau.yaml" (list . $server.topologySpreadConstraints) | nindent 8 }}
      {{- else if eq $mode "ha" }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "caveau.selector" . | nindent 14 }}
      {{- end }}
      {{- with default .Values.affinity $server.affinity }}
      affinity:
        {{- include "caveau.yaml" (list $ .) | nindent 8 }}
      {{- end }}
  {{- if and (ne $mode "dev") (or $claims $setup $server.auditStorage.enabled) }}
  volumeClaimTemplates:
    {{- if $claims }}
    {{- $today := .Values.storage }}
    {{- $data := $server.dataStorage }}
    {{- include "caveau.claim" (list . "data" (merge (dict "size" (default $today.size $data.size) "storageClass" (default $today.className $data.storageClass) "annotations" (default $today.annotations $data.annotations)) $data)) | nindent 4 }}
    {{- end }}
    {{- if $server.auditStorage.enabled }}
    {{- include "caveau.claim" (list . "audit" $server.auditStorage) | nindent 4 }}
    {{- end }}
    {{- if $setup }}
    {{- $backups := default dict .Values.setup.backups }}
    {{- $class := coalesce $backups.className $server.dataStorage.storageClass .Values.storage.className }}
    {{- include "caveau.claim" (list . "backups" (dict "size" (default "10Gi" $backups.size) "storageClass" $class)) | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end }}
