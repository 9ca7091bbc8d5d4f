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
