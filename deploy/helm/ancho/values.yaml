# Build the image from deploy/Dockerfile and push it to a registry that the cluster can pull from.
image:
  repository: ancho
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# `replicas` of new tables that do not set it. Keep it below executor.replicas, so that writes go on while one is down.
defaultTableReplicas: 2

# For both roles, such as AWS_* variables.
env: []
envFrom: []
# By default the namespace's `default`. For executor.scaleIn, the chart lets it read the number of executors.
serviceAccountName: ""

# A busy node needs up to 30 s to hand over its work, and a scheduler waits 5 s before it begins.
terminationGracePeriodSeconds: 60

security:
  # require: TLS for clients, mutual TLS between nodes, authentication and --restrict-local-files.
  # insecure: none of these. A running release changes by one step per upgrade: insecure, allow, prefer, require.
  mode: require
  # Further names and addresses at which clients connect, besides the Service's names and localhost.
  hosts: []
  # Raise this to renew a generated certificate, which is valid for 825 days.
  certificateRevision: 1
  # The chart generates a CA, a certificate and admin's password once, unless these name others. `helm template` and Argo CD
  # cannot read what was generated before: there, set adminSecret and one of the other two.
  # A Secret with the key `password`.
  adminSecret: ""
  # A Secret with ca.crt, tls.crt and tls.key; deploy/kubernetes.md says what the certificate needs.
  tlsSecret: ""
  # A cert-manager issuer whose CA serves only this cluster, such as {name: ancho-ca, kind: Issuer}.
  issuerRef: {}

# A ServiceMonitor and a PrometheusRule for the Prometheus Operator.
monitoring:
  enabled: false
  # The labels by which your Prometheus selects them.
  labels: {}

# The Service for clients.
service:
  type: ClusterIP

scheduler:
  # 1, 3 or 5. This forms the Raft group at the first install; see deploy/kubernetes.md before changing it.
  replicas: 3
  # Further flags. Statements on tables with one replica wait for an executor's pod to be replaced, which can outlast
  # the default --partition-wait of 30 s.
  args: [--partition-wait=2m]
  # A node derives its --memory from the memory limit.
  resources:
    requests: {cpu: 500m, memory: 4Gi}
    limits: {memory: 4Gi}
  storage:
    size: 10Gi
    className: ""
  nodeSelector: {}
  tolerations: []

executor:
  # Not used with autoscaling.
  replicas: 3
  # A second container drains an executor that is scaled away, and removes it from the cluster.
  scaleIn:
    enabled: true
    # How long a drain may take. It is added to the executors' terminationGracePeriodSeconds.
    timeoutSeconds: 3600
    # A Secret with the key `token`: an admin's API key, to use instead of admin's password.
    tokenSecret: ""
    resources:
      requests: {cpu: 100m, memory: 64Mi}
      limits: {cpu: 100m, memory: 64Mi}
  # A HorizontalPodAutoscaler.
  autoscaling:
    enabled: false
    # At least the highest `replicas` of any table.
    minReplicas: 3
    maxReplicas: 8
    # The target, as a share of the CPU request. It needs the metrics server.
    cpuPercent: 70
    # These replace that target, and the default pace: down after 15 minutes, by one pod in 10 minutes.
    metrics: []
    behavior: {}
  args: []
  # The field of the pod that names its zone. Kubernetes copies this label from the node since 1.35.
  # spec.nodeName makes each node a zone, and "" sets none.
  zoneField: metadata.labels['topology.kubernetes.io/zone']
  resources:
    requests: {cpu: "2", memory: 8Gi}
    limits: {memory: 8Gi}
  storage:
    size: 100Gi
    className: ""
  nodeSelector: {}
  tolerations: []
