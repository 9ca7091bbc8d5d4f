{{/* The prefix of all names. A StatefulSet's name may have 52 characters. */}}
{{- define "ancho.name" -}}
{{- ternary .Release.Name (printf "%s-ancho" .Release.Name) (contains "ancho" .Release.Name) | trunc 42 | trimSuffix "-" -}}
{{- end }}

{{/* The labels that select the pods of a role. Takes (list $ role). */}}
{{- define "ancho.selector" -}}
app.kubernetes.io/name: ancho
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* What follows a pod's name in its DNS name. Takes (list $ role). */}}
{{- define "ancho.domain" -}}
{{ include "ancho.name" (first .) }}-{{ last . }}.{{ (first .).Release.Namespace }}.svc
{{- end }}

{{/* The schedulers' internal URLs, separated by commas. Takes (list $ withNodeIds). */}}
{{- define "ancho.schedulers" -}}
{{- $root := first . -}}
{{- $withIds := last . -}}
{{- $count := int $root.Values.scheduler.replicas -}}
{{- if not (has $count (list 1 3 5)) }}{{ fail "scheduler.replicas must be 1, 3 or 5" }}{{ end -}}
{{- range $i := until $count -}}
{{- if $i }},{{ end }}{{ if $withIds }}{{ add1 $i }}={{ end -}}
http://{{ include "ancho.name" $root }}-scheduler-{{ add1 $i }}.{{ include "ancho.domain" (list $root "scheduler") }}:50052
{{- end -}}
{{- end }}

{{/*
The executors' `replicas`, or nothing if they are left to the autoscaler. Dropping the field from a running release resets it to 1,
unless Helm applies on the server and another manager owns the field. Until then this repeats the current count.
*/}}
{{- define "ancho.executorReplicas" -}}
{{- if not (.Values.executor.autoscaling).enabled -}}
{{- .Values.executor.replicas -}}
{{- else -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-executor" (include "ancho.name" .)) -}}
{{- $isApplied := false -}}
{{- $isScaled := false -}}
{{- range .metadata.managedFields -}}
{{- $isApplied = or $isApplied (eq .operation "Apply") -}}
{{- $isScaled = or $isScaled (eq (.subresource | default "") "scale") -}}
{{- end -}}
{{- if not (or (dig "metadata" "annotations" "ancho/replicas" "" .) (and $isApplied $isScaled)) }}{{ .spec.replicas }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end }}
