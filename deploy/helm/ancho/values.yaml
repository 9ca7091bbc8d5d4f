# Build the image from deploy/Dockerfile and push it to a registry that the cluster can pull from.
image:
  repository: ancho
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# For both roles, such as AWS_* variables.
env: []
envFrom: []
serviceAccountName: ""

# A busy node needs up to 30 s to hand over its work, and a scheduler waits 5 s before it begins.
terminationGracePeriodSeconds: 60

# The Service for clients. There is no authentication: keep it inside the cluster.
service:
  type: ClusterIP

scheduler:
  # 1, 3 or 5. This forms the Raft group at the first install; see deploy/README.md before changing it.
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
  # Drain the executors with the highest ordinals before lowering this.
  replicas: 3
  args: []
  resources:
    requests: {cpu: "2", memory: 8Gi}
    limits: {memory: 8Gi}
  storage:
    size: 100Gi
    className: ""
  nodeSelector: {}
  tolerations: []
