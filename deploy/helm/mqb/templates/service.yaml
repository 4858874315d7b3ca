apiVersion: v1
kind: Service
metadata:
  name: {{ include "mqb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "mqb.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready, and while they drain.
  publishNotReadyAddresses: true
  selector: {{- include "mqb.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 7070}
