{{- if (.Values.monitoring).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "ancho.name" . }}
  labels: {{ .Values.monitoring.labels | default dict | toJson }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: ancho
      app.kubernetes.io/instance: {{ quote .Release.Name }}
  endpoints:
    - port: metrics
      interval: 15s
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ include "ancho.job" . | quote }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "ancho.name" . }}
  labels: {{ .Values.monitoring.labels | default dict | toJson }}
spec:
  {{- .Files.Get "files/alerts.yml" | replace `job=~"ancho.*"` (printf "job=%q" (include "ancho.job" .)) | nindent 2 }}
{{- end }}
