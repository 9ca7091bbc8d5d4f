{{- $mode := include "ancho.mode" . }}
{{- $security := .Values.security | default dict }}
{{- $tlsName := include "ancho.tlsSecret" . }}
{{- $hosts := include "ancho.hosts" . | fromJson }}
{{- if and $security.tlsSecret $security.issuerRef }}
{{- fail "set security.tlsSecret or security.issuerRef, not both" }}
{{- end }}

{{- if or (eq $mode "insecure") $security.tlsSecret }}
{{- else if $security.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $tlsName }}
spec:
  secretName: {{ $tlsName }}
  issuerRef: {{ toJson $security.issuerRef }}
  commonName: ancho-node.internal
  dnsNames: {{ toJson $hosts.names }}
  ipAddresses: {{ toJson $hosts.addresses }}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always}
{{- else }}
{{- $caName := printf "%s-ca" (include "ancho.name" .) }}
{{- $storedCa := lookup "v1" "Secret" .Release.Namespace $caName }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace $tlsName }}
{{- $ca := dict }}
{{- if $storedCa }}
{{- $ca = buildCustomCert (get $storedCa.data "tls.crt") (get $storedCa.data "tls.key") }}
{{- else if not $stored }}
{{- $ca = genCA (printf "Ancho CA %s" (randAlphaNum 16)) 3650 }}
{{- end }}
{{- $request := printf "%s %v" (toJson $hosts) ($security.certificateRevision | default 1) | sha256sum }}
{{- $data := $stored.data }}
{{- if ne $request (dig "metadata" "annotations" "ancho/request" "" $stored) }}
{{- if not $ca }}
{{- fail (printf "a new certificate needs the Secret %s: restore it, or set security.tlsSecret" $caName) }}
{{- end }}
{{- $node := genSignedCert "Ancho node" $hosts.addresses $hosts.names 825 $ca }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $node.Cert) "tls.key" (b64enc $node.Key) }}
{{- end }}
{{- if $ca }}
---
# No pod mounts this.
{{ include "ancho.keptSecret" (list . $caName) }}
type: kubernetes.io/tls
data: {{ dict "tls.crt" (b64enc $ca.Cert) "tls.key" (b64enc $ca.Key) | toJson }}
{{- end }}
---
{{ include "ancho.keptSecret" (list . $tlsName) }}
    ancho/request: {{ quote $request }}
type: kubernetes.io/tls
data: {{ toJson $data }}
{{- end }}

{{- if and (ne $mode "insecure") (not $security.adminSecret) }}
{{- $adminName := include "ancho.adminSecret" . }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace $adminName }}
---
{{ include "ancho.keptSecret" (list . $adminName) }}
data:
  password: {{ dig "data" "password" "" $stored | default (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
