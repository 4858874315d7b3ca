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

{{/* The bytes of a size as mqbd or Kubernetes writes it, such as 128MiB, 1.5G or 129e6. It is empty for other text. */}}
{{- define "mqb.bytes" -}}
{{- $text := toString . | lower | nospace | replace "," "" -}}
{{- $number := regexFind "^[+]?[0-9.]+(e[+-]?[0-9]+)?" $text -}}
{{- $units := dict "" 1 "k" 1e3 "m" 1e6 "g" 1e9 "t" 1e12 "p" 1e15 "e" 1e18 "ki" 0x1p10 "mi" 0x1p20 "gi" 0x1p30 "ti" 0x1p40 "pi" 0x1p50 "ei" 0x1p60 -}}
{{- $unit := get $units (trimPrefix $number $text | trimSuffix "b") -}}
{{- if and $number $unit }}{{ mulf $number $unit }}{{ end -}}
{{- end -}}

{{/* The resources of a node, with a size in place of the memory limit auto. */}}
{{- define "mqb.resources" -}}
{{- $resources := deepCopy (.Values.resources | default dict) -}}
{{- if eq (toString ($resources.limits).memory) "auto" -}}
  {{- $mebibytes := divf (include "mqb.bytes" .Values.memory) 0x1p20 | ceil -}}
  {{- /* The formula of docs/guides/scale.md. The keys are missing after an upgrade from an earlier chart with --reuse-values. */ -}}
  {{- /* It doesn't use replicas, since a new limit would restart all pods when their number changes. */ -}}
  {{- $own := .Values.partitionsPerNode | default 200 -}}
  {{- $others := max 0 (sub (.Values.partitionsInCluster | default 0) $own) -}}
  {{- $partitions := divf (addf (mul $own 160) (mulf $others 5.5)) 1024 | ceil -}}
  {{- $_ := set $resources.limits "memory" (printf "%dMi" (max 256 (add $mebibytes 96 $partitions))) -}}
{{- end -}}
{{- toYaml $resources -}}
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
{{- include "mqb.validateMemory" . -}}
{{- /* The key is missing after an upgrade from an earlier chart with --reuse-values. */ -}}
{{- if (.Values.autoscaling).enabled }}{{ include "mqb.validateAutoscaling" . }}{{ end -}}
{{- end -}}

{{- define "mqb.validateMemory" -}}
{{- $memory := include "mqb.bytes" .Values.memory -}}
{{- if not $memory -}}
  {{- fail (printf "memory is %q, which is not a size (write it like 128MiB)" .Values.memory) -}}
{{- end -}}
{{- with ((.Values.resources).limits).memory -}}
  {{- $limit := float64 (include "mqb.bytes" .) -}}
  {{- /* To Kubernetes, m means a thousandth of a byte. */ -}}
  {{- if hasSuffix "m" (toString .) }}{{ $limit = divf $limit 1e9 }}{{ end -}}
  {{- if and $limit (gt (float64 $memory) $limit) -}}
    {{- fail (printf "memory (%s) is above resources.limits.memory (%v), so a busy pod would be killed (set the limit to auto, or 128Mi above memory)" $.Values.memory .) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "mqb.validateAutoscaling" -}}
{{- if eq .Values.coordinator.type "raft" -}}
  {{- fail "autoscaling would remove voters of the coordinator raft, which then loses its majority (set coordinator.type=etcd)" -}}
{{- end -}}
{{- if not .Values.metrics.enabled -}}
  {{- fail "autoscaling needs the metric mqb_nodes_wanted (set metrics.enabled=true)" -}}
{{- end -}}
{{- if or (lt (int .Values.replicas) 1) (gt (int .Values.replicas) (int .Values.autoscaling.maxReplicas)) -}}
  {{- fail "autoscaling starts at replicas, which must be from 1 to autoscaling.maxReplicas (change one of them)" -}}
{{- end -}}
{{- end -}}
