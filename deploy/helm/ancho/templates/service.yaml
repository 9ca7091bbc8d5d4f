apiVersion: v1
kind: Service
metadata:
  name: {{ include "ancho.name" . }}
  labels: {{- include "ancho.selector" (list . "scheduler") | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "ancho.selector" (list . "scheduler") | nindent 4 }}
  ports:
    - {name: flight, port: 50051}
    - {name: http, port: 8090}
    - {name: postgres, port: 50432}
