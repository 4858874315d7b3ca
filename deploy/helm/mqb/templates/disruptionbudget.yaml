apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "mqb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "mqb.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "mqb.selector" . | nindent 6 }}
