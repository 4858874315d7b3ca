{{- if not .Values.tls.existingSecret }}
{{- $name := printf "%s-tls" (include "mqb.name" .) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "mqb.labels" . | nindent 4 }}
type: kubernetes.io/tls
data:
  {{- /* An upgrade keeps the certificate. Nodes with a new authority would refuse those with the old one. */}}
  {{- with (lookup "v1" "Secret" .Release.Namespace $name).data }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  {{- $authority := genCA "mqb-ca" 3650 }}
  {{- $node := genSignedCert "mqbd" (list "127.0.0.1") (list "mqbd" "localhost" (include "mqb.domain" .)) 3650 $authority }}
  ca.crt: {{ b64enc $authority.Cert }}
  tls.crt: {{ b64enc $node.Cert }}
  tls.key: {{ b64enc $node.Key }}
  {{- end }}
{{- end }}
