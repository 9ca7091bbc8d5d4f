{{- $autoscaling := .Values.executor.autoscaling | default dict }}
{{- if $autoscaling.enabled }}
{{- $name := printf "%s-executor" (include "ancho.name" .) }}
{{- /* `helm upgrade --reuse-values` brings no new defaults. */}}
{{- $min := int (dig "minReplicas" 3 $autoscaling) }}
{{- $tableReplicas := int (.Values.defaultTableReplicas | default 2) }}
{{- if not (include "ancho.scaleIn" . | fromJson) }}
{{- fail "executor.autoscaling needs executor.scaleIn.enabled, or executors would stop with their partitions" }}
{{- else if lt $min $tableReplicas }}
{{- fail (printf "executor.autoscaling.minReplicas must be at least defaultTableReplicas (%d)" $tableReplicas) }}
{{- end }}
{{- $target := dict "type" "Utilization" "averageUtilization" (dig "cpuPercent" 70 $autoscaling) }}
{{- $cpu := dict "type" "ContainerResource" "containerResource" (dict "name" "cpu" "container" "executor" "target" $target) }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  labels: {{- include "ancho.selector" (list . "executor") | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: {{ $name }}}
  minReplicas: {{ $min }}
  maxReplicas: {{ dig "maxReplicas" 8 $autoscaling }}
  metrics: {{ $autoscaling.metrics | default (list $cpu) | toJson }}
  behavior:
  {{- with $autoscaling.behavior }} {{ toJson . }}
  {{- else }}
    # Each step moves data, which itself takes CPU.
    scaleUp:
      stabilizationWindowSeconds: 120
    scaleDown:
      stabilizationWindowSeconds: 900
      policies: [{type: Pods, value: 1, periodSeconds: 600}]
  {{- end }}
{{- end }}
