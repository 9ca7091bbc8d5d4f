apiVersion: v2
name: ancho
description: A distributed SQL cluster for analytical queries
type: application
version: 0.5.0
appVersion: "0.4.0"
# For the start ordinal of a StatefulSet and the pod-index label.
kubeVersion: ">=1.28.0-0"
