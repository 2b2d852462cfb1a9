{{- $budget := .Values.server.ha.disruptionBudget }}
{{- if and (gt (int (include "caveau.replicas" .)) 1) (ne (toString $budget.enabled) "false") }}
# Nodes are drained one at a time, so that the remaining pods keep a quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "caveau.metadata" (list . "" nil nil) | nindent 2 }}
spec:
  maxUnavailable: {{ default 1 $budget.maxUnavailable }}
  selector:
    matchLabels:
      {{- include "caveau.selector" . | nindent 6 }}
{{- end }}
