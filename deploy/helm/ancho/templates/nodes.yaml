{{- $mode := include "ancho.mode" . }}
{{- /* `helm upgrade --reuse-values` brings no new defaults. */}}
{{- $zoneField := dig "zoneField" "metadata.labels['topology.kubernetes.io/zone']" .Values.executor }}
{{- range .Values.env }}{{ if eq .name "ANCHO_ZONE" }}{{ $zoneField = "" }}{{ end }}{{ end }}
{{- range $role := list "scheduler" "executor" }}
{{- $values := get $.Values $role }}
{{- $name := printf "%s-%s" (include "ancho.name" $) $role }}
{{- $selector := include "ancho.selector" (list $ $role) }}
{{- $hasPassword := and (eq $mode "require") (eq $role "scheduler") }}
{{- $domain := include "ancho.domain" (list $ $role) }}
{{- $scaleIn := ternary (include "ancho.scaleIn" $ | fromJson) dict (eq $role "executor") }}
{{- $replicas := eq $role "executor" | ternary (include "ancho.executorReplicas" $) (toString $values.replicas) }}
{{- $grace := int $.Values.terminationGracePeriodSeconds }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- $selector | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must reach each other to become ready, and while they drain.
  publishNotReadyAddresses: true
  selector: {{- $selector | nindent 4 }}
  ports:
    - {name: internal, port: {{ eq $role "scheduler" | ternary 50052 50053 }}}
    - {name: metrics, port: 9090}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- $selector | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- $selector | nindent 4 }}
  annotations:
    ancho/security-mode: {{ $mode }}
    {{- if not $replicas }}
    ancho/replicas: external
    {{- end }}
spec:
  serviceName: {{ $name }}
  {{- with $replicas }}
  replicas: {{ . }}
  {{- end }}
  {{- if eq $role "scheduler" }}
  # A pod's ordinal is its number in the Raft group.
  ordinals: {start: 1}
  {{- end }}
  # No scheduler is ready before a majority runs. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: 10
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- $selector | nindent 8 }}
      {{- if $scaleIn }}
      annotations:
        kubectl.kubernetes.io/default-container: executor
      {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ add $grace ($scaleIn.timeoutSeconds | default 0) }}
      enableServiceLinks: false
      {{- with $.Values.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- else }}
      automountServiceAccountToken: false
      {{- end }}
      imagePullSecrets: {{ toJson $.Values.image.pullSecrets }}
      nodeSelector: {{ toJson $values.nodeSelector }}
      tolerations: {{ toJson $values.tolerations }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          # Nodes may have no zone, and existing volumes tie their pods to one.
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- $selector | nindent 14 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- $selector | nindent 20 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 5005
        fsGroup: 5005
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: {{ $role }}
          image: "{{ $.Values.image.repository }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}"
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args:
            - {{ $role }}
            - --data-dir=/var/lib/ancho/{{ $role }}
            - --bind=0.0.0.0
            {{- if eq $role "scheduler" }}
            - --advertise-url=http://$(POD_NAME).{{ $domain }}:50052
            - --peers={{ include "ancho.schedulers" (list $ true) }}
            {{- else }}
            - --advertise-url=http://$(POD_NAME).{{ $domain }}:50053
            - --scheduler-address={{ include "ancho.schedulers" (list $ false) }}
            - --metrics-port=9090
            {{- end }}
            {{- range $values.args }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            {{- if eq $role "scheduler" }}
            - {name: ANCHO_DEFAULT_REPLICAS, value: {{ $.Values.defaultTableReplicas | default 2 | quote }}}
            - {name: ANCHO_POSTGRES_LISTEN_PORT, value: "50432"}
            - name: ANCHO_NODE_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            # Set on one pod to replace a lost volume. A chart value would restart the healthy schedulers too.
            - name: ANCHO_JOIN
              valueFrom:
                fieldRef: {fieldPath: "metadata.annotations['ancho/join']"}
            {{- else if $zoneField }}
            - name: ANCHO_ZONE
              valueFrom:
                fieldRef: {fieldPath: {{ quote $zoneField }}}
            {{- end }}
            {{- if ne $mode "insecure" }}
            - {name: ANCHO_TLS_DIR, value: /etc/ancho/tls}
            - {name: ANCHO_TLS_MODE, value: {{ $mode }}}
            {{- end }}
            {{- if ne $mode "require" }}
            - {name: ANCHO_ALLOW_INSECURE, value: "true"}
            {{- end }}
            {{- if $hasPassword }}
            - {name: ANCHO_ADMIN_PASSWORD_FILE, value: /etc/ancho/auth/admin-password}
            - {name: ANCHO_RESTRICT_LOCAL_FILES, value: "true"}
            # For client commands under `kubectl exec`.
            - {name: ANCHO_URL, value: "grpc+tls://127.0.0.1:50051"}
            - {name: ANCHO_TLS_CA, value: /etc/ancho/tls/ca.crt}
            - {name: ANCHO_USER, value: admin}
            {{- end }}
            {{- range $.Values.env }}
            - {{ toJson . }}
            {{- end }}
          envFrom: {{ toJson $.Values.envFrom }}
          ports:
            {{- if eq $role "scheduler" }}
            - {name: flight, containerPort: 50051}
            - {name: internal, containerPort: 50052}
            - {name: http, containerPort: 8090}
            - {name: postgres, containerPort: 50432}
            {{- else }}
            - {name: internal, containerPort: 50053}
            {{- end }}
            - {name: metrics, containerPort: 9090}
          # The metrics port needs no credentials.
          {{- $scheme := has "--tls-metrics" ($values.args | default list) | ternary "HTTPS" "HTTP" }}
          startupProbe:
            httpGet: {path: /health, port: 9090, scheme: {{ $scheme }}}
            periodSeconds: 5
            failureThreshold: 120
            {{- if $scaleIn }}
            # A failed probe stops only this container, so its hook waits in vain.
            terminationGracePeriodSeconds: {{ max 1 $grace }}
            {{- end }}
          livenessProbe:
            httpGet: {path: /health, port: 9090, scheme: {{ $scheme }}}
            timeoutSeconds: 5
            failureThreshold: 6
            {{- if $scaleIn }}
            terminationGracePeriodSeconds: {{ max 1 $grace }}
            {{- end }}
          readinessProbe:
            httpGet: {path: {{ eq $role "scheduler" | ternary "/v1/quorum" "/v1/ready" }}, port: 9090, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- if eq $role "scheduler" }}
          # The Service needs a moment to stop sending new connections here.
          lifecycle:
            preStop:
              exec:
                command: [sleep, "5"]
          {{- else if $scaleIn }}
          # Serves until the container scale-in lets it go.
          lifecycle:
            preStop:
              exec:
                command: [flock, /run/ancho/lock, "true"]
          {{- end }}
          resources: {{ toJson $values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ancho}
            - {name: tmp, mountPath: /tmp}
            {{- if ne $mode "insecure" }}
            - {name: tls, mountPath: /etc/ancho/tls, readOnly: true}
            {{- end }}
            {{- if $hasPassword }}
            - {name: auth, mountPath: /etc/ancho/auth, readOnly: true}
            {{- end }}
        {{- if $scaleIn }}
            - {name: lock, mountPath: /run/ancho/lock}
        {{- include "ancho.scaleInContainer" $ | nindent 8 }}
        {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if $scaleIn }}
        {{- include "ancho.scaleInVolumes" $ | nindent 8 }}
        {{- end }}
        {{- if ne $mode "insecure" }}
        - name: tls
          secret:
            secretName: {{ include "ancho.tlsSecret" $ }}
            defaultMode: 0440
            items: [{key: ca.crt, path: ca.crt}, {key: tls.crt, path: node.crt}, {key: tls.key, path: node.key}]
        {{- end }}
        {{- if $hasPassword }}
        - name: auth
          secret:
            secretName: {{ include "ancho.adminSecret" $ }}
            defaultMode: 0440
            items: [{key: password, path: admin-password}]
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $values.storage.size }}
{{- end }}
