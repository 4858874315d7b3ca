{{/* The name of the objects. A StatefulSet with a longer name than 52 characters can't create pods. */}}
{{- define "mqb.name" -}}
{{- ternary .Release.Name (printf "%s-mqb" .Release.Name) (contains "mqb" .Release.Name) | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "mqb.selector" -}}
app.kubernetes.io/name: mqb
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "mqb.labels" -}}
{{ include "mqb.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* The host name of the Service. Each pod has a name below it. */}}
{{- define "mqb.domain" -}}
{{ include "mqb.name" . }}.{{ .Release.Namespace }}.svc
{{- end -}}

{{/* The addresses of the first three pods. The list stays the same when more are added, so none restarts. */}}
{{- define "mqb.join" -}}
{{- range $i := until (int (min 3 .Values.replicas)) -}}
{{- if $i }},{{ end }}{{ include "mqb.name" $ }}-{{ $i }}.{{ include "mqb.domain" $ }}:7070
{{- end -}}
{{- end -}}

{{/* Refuses values that contradict each other, or that would have no effect. */}}
{{- define "mqb.validate" -}}
{{- $etcd := .Values.coordinator.etcd -}}
{{- if eq .Values.coordinator.type "raft" -}}
  {{- if or $etcd.url $etcd.existingSecret $etcd.tlsSecret -}}
    {{- fail "coordinator.etcd has no effect with the coordinator raft (set coordinator.type=etcd)" -}}
  {{- end -}}
  {{- if not .Values.persistence.enabled -}}
    {{- fail "the coordinator raft would lose routes and positions without volumes (set persistence.enabled=true)" -}}
  {{- end -}}
{{- else if eq (empty $etcd.url) (empty $etcd.existingSecret) -}}
  {{- fail "the coordinator etcd needs one URL (set either coordinator.etcd.url or coordinator.etcd.existingSecret)" -}}
{{- else if contains "@" $etcd.url -}}
  {{- fail "coordinator.etcd.url has a password, which the pod would show (use coordinator.etcd.existingSecret)" -}}
{{- end -}}
{{- if and .Values.routes .Values.existingRoutes -}}
  {{- fail "a node reads one routes file (set either routes or existingRoutes)" -}}
{{- end -}}
{{- if and .Values.metrics.podMonitor.enabled (not .Values.metrics.enabled) -}}
  {{- fail "metrics.podMonitor has nothing to read (set metrics.enabled=true)" -}}
{{- end -}}
{{- end -}}
