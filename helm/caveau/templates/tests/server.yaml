{{/*
helm test: checks that the server responds with the address and certificate that clients use. A sealed server passes
too. The Service does not route to sealed pods, so the test then contacts the first pod directly.
*/}}
{{- if ne (include "caveau.mode" .) "external" }}
{{- $certificate := include "caveau.certificate" . }}
{{- $firstPod := printf "%s://%s-0.%s:8200" (include "caveau.scheme" .) (include "caveau.fullname" .) (include "caveau.nodes" .) }}
{{- $service := printf "%s://%s:%s" (include "caveau.scheme" .) (include "caveau.host" .) (include "caveau.port" .) }}
apiVersion: v1
kind: Pod
metadata:
  {{- include "caveau.metadata" (list . "-test" (dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded") nil) | nindent 2 }}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- with include "caveau.pullSecrets" . }}
  {{- trim . | nindent 2 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    {{- if not .Values.global.openshift }}
    runAsUser: {{ int .Values.server.uid }}
    runAsGroup: {{ int .Values.server.gid }}
    fsGroup: {{ int .Values.server.gid }}
    {{- end }}
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: test
      image: {{ include "caveau.image" . | quote }}
      imagePullPolicy: {{ default .Values.image.pullPolicy .Values.server.image.pullPolicy }}
      command: ["/bin/sh", "-c"]
      args:
        - |
          for _ in 1 2 3 4 5 6 7 8 9 10; do
            caveau status && exit 0
            [ $? -ne 2 ] || { echo "The server responds, and is sealed."; exit 0; }
            caveau status -address="$FIRST_POD_ADDR" >/dev/null
            [ $? -ne 2 ] || { echo "The first pod is sealed, so the Service was not checked."; exit 0; }
            sleep 3
          done
          exit 1
      env:
        - name: HOME
          value: /tmp
        - name: VAULT_ADDR
          value: {{ ternary $firstPod $service (eq (toString .Values.server.service.enabled) "false") }}
        - name: FIRST_POD_ADDR
          value: {{ $firstPod }}
        {{- if $certificate }}
        - name: VAULT_TLS_SERVER_NAME
          value: {{ include "caveau.certified" . | quote }}
        - name: {{ if .Values.tls.caKey }}VAULT_CACERT{{ else }}VAULT_CAPATH{{ end }}
          value: /etc/caveau-tls/{{ .Values.tls.caKey }}
        {{- else if eq (include "caveau.scheme" .) "https" }}
        - name: VAULT_SKIP_VERIFY # only the server's own configuration names the certificate
          value: "true"
        {{- end }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      {{- if $certificate }}
      volumeMounts:
        - name: tls
          mountPath: /etc/caveau-tls
          readOnly: true
  volumes:
    - name: tls
      secret:
        secretName: {{ $certificate }}
        defaultMode: 0440
        # The private key is not mounted.
        items:
          {{- range uniq (list "tls.crt" (default "tls.crt" .Values.tls.caKey)) }}
          - {key: {{ . }}, path: {{ . }}}
          {{- end }}
      {{- end }}
{{- end }}
