{{- if include "ancho.scaleIn" . | fromJson }}
{{- $name := printf "%s-scale-in" (include "ancho.name" .) }}
{{- $labels := include "ancho.selector" (list . "executor") }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
data:
  scale-in.sh: | {{- .Files.Get "files/scale-in.sh" | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ include "ancho.name" . }}-executor]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
# A new account would lack the pull secrets and the cloud identity of the one that the pods have.
subjects:
  - {kind: ServiceAccount, name: {{ .Values.serviceAccountName | default "default" | quote }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
