{{/* The parentheses around .Values.security allow for `helm upgrade --reuse-values` from a chart that had none. */}}

{{/* The security mode. Fails if nodes in the installed mode could not talk to nodes in this one during the rollout. */}}
{{- define "ancho.mode" -}}
{{- $modes := list "insecure" "allow" "prefer" "require" -}}
{{- $steps := dict "insecure" 0 "allow" 1 "prefer" 2 "require" 3 -}}
{{- $mode := (.Values.security).mode | default "require" | toString -}}
{{- if not (has $mode $modes) }}{{ fail "security.mode must be require, prefer, allow or insecure" }}{{ end -}}
{{- range $role := list "scheduler" "executor" -}}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace (printf "%s-%s" (include "ancho.name" $) $role) -}}
{{- $installed := dig "metadata" "annotations" "ancho/security-mode" "insecure" . -}}
{{- $distance := sub (get $steps $mode) (get $steps $installed) -}}
{{- if or (gt $distance 1) (lt $distance -1) -}}
{{- $next := index $modes (add (get $steps $installed) (ternary 1 -1 (gt $distance 0))) -}}
{{- fail (printf "this release runs with security.mode=%s, and its nodes cannot talk to nodes with %s. Keep it with --set security.mode=%s, or take the next step with --set security.mode=%s; see \"Securing an existing deployment\" in deploy/securing.md" $installed $mode $installed $next) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $mode -}}
{{- end }}

{{- define "ancho.tlsSecret" -}}
{{ (.Values.security).tlsSecret | default (printf "%s-tls" (include "ancho.name" .)) }}
{{- end }}

{{- define "ancho.adminSecret" -}}
{{ (.Values.security).adminSecret | default (printf "%s-admin" (include "ancho.name" .)) }}
{{- end }}

{{/* The names and addresses in the nodes' certificate, as JSON. ancho-node.internal marks it as a node's. */}}
{{- define "ancho.hosts" -}}
{{- $service := printf "%s.%s" (include "ancho.name" .) .Release.Namespace -}}
{{- $pods := printf "*.%s" (include "ancho.domain" (list . "scheduler")) -}}
{{- $names := list "ancho-node.internal" "localhost" (include "ancho.name" .) $service -}}
{{- $names = concat $names (list (print $service ".svc") (print $service ".svc.cluster.local") $pods (print $pods ".cluster.local")) -}}
{{- $addresses := list "127.0.0.1" "::1" -}}
{{- range (.Values.security).hosts -}}
{{- if regexMatch "^[0-9.]+$|^[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:.]*$" . -}}
{{- $addresses = append $addresses . -}}
{{- else if regexMatch "^(\\*\\.)?[A-Za-z0-9_.-]+$" . -}}
{{- $names = append $names . -}}
{{- else -}}
{{- fail (printf "security.hosts: %q is not a host name or an IP address; write it without a scheme or a port" .) -}}
{{- end -}}
{{- end -}}
{{- toJson (dict "names" (uniq $names) "addresses" (uniq $addresses)) -}}
{{- end }}

{{/* The metadata of a generated Secret, which outlives the release as the volumes do. Takes (list $ name). */}}
{{- define "ancho.keptSecret" -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ last . }}
  labels:
    app.kubernetes.io/name: ancho
    app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
  annotations:
    helm.sh/resource-policy: keep
{{- end }}

{{/* The job of this release's metrics in Prometheus. */}}
{{- define "ancho.job" -}}
ancho/{{ .Release.Namespace }}/{{ .Release.Name }}
{{- end }}
