{{- if (.Values.autoscaling).enabled }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "mqb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "mqb.labels" . | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: {{ include "mqb.name" . }}}
  minReplicas: {{ .Values.replicas }}
  maxReplicas: {{ .Values.autoscaling.maxReplicas }}
  # The metric is a number of nodes, so the target is one for each pod.
  metrics:
    - type: External
      external:
        metric:
          name: mqb_nodes_wanted
          selector:
            matchLabels: {app_kubernetes_io_instance: {{ quote .Release.Name }}}
        target: {type: AverageValue, averageValue: "1"}
  # Each pod that leaves interrupts its partitions, so a short lull must not remove any.
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 900
      policies: [{type: Pods, value: 1, periodSeconds: 300}]
{{- end }}
