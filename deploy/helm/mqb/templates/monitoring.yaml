{{- /* The files in files/ are links to deploy/monitoring. */}}
{{- $metrics := .Values.metrics }}
{{- if $metrics.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "mqb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "mqb.labels" . | fromYaml) $metrics.podMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "mqb.selector" . | nindent 6 }}
  {{- if (.Values.autoscaling).enabled }}
  # The autoscaler finds the metric of its own release by this label.
  podTargetLabels: [app.kubernetes.io/instance]
  {{- end }}
  podMetricsEndpoints:
    - port: metrics
      interval: {{ $metrics.podMonitor.interval }}
      relabelings:
        # The job that the alert rules and the dashboard expect.
        - {action: replace, targetLabel: job, replacement: mqb}
        # The name of the node, which outlives the address of its pod.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if $metrics.rules.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "mqb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "mqb.labels" . | fromYaml) $metrics.rules.labels | toYaml | nindent 4 }}
spec: {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
{{- if $metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "mqb.name" . }}-dashboard
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "mqb.labels" . | fromYaml) $metrics.dashboard.labels | toYaml | nindent 4 }}
data:
  mqb.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
