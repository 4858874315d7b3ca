{{- if .Values.routes }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "mqb.name" . }}-routes
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "mqb.labels" . | nindent 4 }}
data:
  routes.yaml: {{ toJson .Values.routes }}
{{- end }}
