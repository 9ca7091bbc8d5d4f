{{/* executor.scaleIn as JSON, or {} if it is off. `helm upgrade --reuse-values` brings no new defaults, so they are repeated here. */}}
{{- define "ancho.scaleIn" -}}
{{- $given := .Values.executor.scaleIn | default dict -}}
{{- $small := dict "cpu" "100m" "memory" "64Mi" -}}
{{- $defaults := dict "timeoutSeconds" 3600 "resources" (dict "requests" $small "limits" $small) -}}
{{- ternary (merge (deepCopy $given) $defaults) dict (dig "enabled" true $given) | toJson -}}
{{- end }}

{{/* The container that runs files/scale-in.sh. The executor's own container gets none of its credentials. */}}
{{- define "ancho.scaleInContainer" -}}
{{- $scaleIn := include "ancho.scaleIn" . | fromJson -}}
{{- $mode := include "ancho.mode" . -}}
{{- $hasTls := has $mode (list "prefer" "require") -}}
- name: scale-in
  image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
  imagePullPolicy: {{ .Values.image.pullPolicy }}
  command: [sh, /run/ancho/scale-in/scale-in.sh]
  env:
    - name: POD_NAME
      valueFrom:
        fieldRef: {fieldPath: metadata.name}
    - {name: SCALE_PATH, value: /apis/apps/v1/namespaces/{{ .Release.Namespace }}/statefulsets/{{ include "ancho.name" . }}-executor/scale}
    - {name: SCHEDULERS, value: "{{ ternary "https" "http" $hasTls }}://{{ include "ancho.name" . }}.{{ .Release.Namespace }}.svc:8090"}
    - {name: DRAIN_TIMEOUT, value: "{{ int $scaleIn.timeoutSeconds }}"}
    - {name: STOP_TIMEOUT, value: "{{ int .Values.terminationGracePeriodSeconds }}"}
    - {name: VOLUME, value: /var/lib/ancho}
    - {name: LOCK_DIR, value: /run/ancho/lock}
    - {name: ACCOUNT_DIR, value: /run/ancho/scale-in}
    {{- if $hasTls }}
    - {name: CA_FILE, value: /run/ancho/scale-in/ancho-ca.crt}
    {{- end }}
    {{- if $scaleIn.tokenSecret }}
    - {name: TOKEN_FILE, value: /run/ancho/scale-in/ancho-token}
    {{- else if eq $mode "require" }}
    - {name: PASSWORD_FILE, value: /run/ancho/scale-in/admin-password}
    {{- end }}
  resources: {{ toJson $scaleIn.resources }}
  securityContext:
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities: {drop: [ALL]}
  volumeMounts:
    - {name: data, mountPath: /var/lib/ancho}
    - {name: lock, mountPath: /run/ancho/lock}
    - {name: scale-in, mountPath: /run/ancho/scale-in, readOnly: true}
{{- end }}

{{- define "ancho.scaleInVolumes" -}}
{{- $scaleIn := include "ancho.scaleIn" . | fromJson -}}
{{- $mode := include "ancho.mode" . -}}
- {name: lock, emptyDir: {}}
- name: scale-in
  projected:
    defaultMode: 0440
    sources:
      - configMap:
          name: {{ include "ancho.name" . }}-scale-in
          items: [{key: scale-in.sh, path: scale-in.sh}]
      # As for the token that Kubernetes mounts by default, the API server extends this lifetime, so it outlasts a drain.
      - serviceAccountToken: {path: token, expirationSeconds: 3607}
      - configMap:
          name: kube-root-ca.crt
          items: [{key: ca.crt, path: ca.crt}]
      {{- if has $mode (list "prefer" "require") }}
      - secret:
          name: {{ include "ancho.tlsSecret" . }}
          items: [{key: ca.crt, path: ancho-ca.crt}]
      {{- end }}
      {{- if $scaleIn.tokenSecret }}
      - secret:
          name: {{ $scaleIn.tokenSecret }}
          items: [{key: token, path: ancho-token}]
      {{- else if eq $mode "require" }}
      - secret:
          name: {{ include "ancho.adminSecret" . }}
          items: [{key: password, path: admin-password}]
      {{- end }}
{{- end }}
