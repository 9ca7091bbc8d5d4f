apiVersion: v2
name: ancho
description: A distributed SQL cluster for analytical queries
type: application
version: 0.1.0
appVersion: "0.1.0"
kubeVersion: ">=1.25.0-0"
