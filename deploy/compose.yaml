# Three schedulers and three executors on one machine: docker compose -f deploy/compose.yaml up --wait
# Build the image first: docker build -f deploy/Dockerfile -t ancho .
name: ancho

x-node: &node
  image: ${ANCHO_IMAGE:-ancho}
  pull_policy: ${ANCHO_PULL_POLICY:-never}
  restart: unless-stopped
  # Docker's default of 10 s would kill a node while it hands over its work.
  stop_grace_period: 60s
  ulimits:
    nofile: 65536

x-scheduler: &scheduler
  <<: *node
  # A node derives its --memory from this limit.
  mem_limit: ${ANCHO_SCHEDULER_LIMIT:-2g}
  environment:
    ANCHO_PEERS: 1=http://scheduler-1:50052,2=http://scheduler-2:50052,3=http://scheduler-3:50052
  healthcheck:
    # Succeeds once this scheduler has caught up with a leader.
    test: [CMD, ancho, sql, --url, "grpc://127.0.0.1:50051", -c, SELECT 1]
    interval: 5s
    timeout: 5s
    start_period: 60s

x-executor: &executor
  <<: *node
  mem_limit: ${ANCHO_EXECUTOR_LIMIT:-4g}
  environment:
    ANCHO_SCHEDULER_ADDRESS: http://scheduler-1:50052,http://scheduler-2:50052,http://scheduler-3:50052

# There is no authentication, so ports are published on the loopback address only.
services:
  scheduler-1:
    <<: *scheduler
    command: [scheduler, "--advertise-url=http://scheduler-1:50052"]
    ports: ["127.0.0.1:50051:50051", "127.0.0.1:8090:8090"]
    volumes: ["scheduler-1:/var/lib/ancho"]
  scheduler-2:
    <<: *scheduler
    command: [scheduler, "--advertise-url=http://scheduler-2:50052"]
    ports: ["127.0.0.1:50061:50051", "127.0.0.1:8091:8090"]
    volumes: ["scheduler-2:/var/lib/ancho"]
  scheduler-3:
    <<: *scheduler
    command: [scheduler, "--advertise-url=http://scheduler-3:50052"]
    ports: ["127.0.0.1:50071:50051", "127.0.0.1:8092:8090"]
    volumes: ["scheduler-3:/var/lib/ancho"]
  executor-1:
    <<: *executor
    command: [executor, "--advertise-url=http://executor-1:50053", --metrics-port=9090]
    volumes: ["executor-1:/var/lib/ancho"]
  executor-2:
    <<: *executor
    command: [executor, "--advertise-url=http://executor-2:50053", --metrics-port=9090]
    volumes: ["executor-2:/var/lib/ancho"]
  executor-3:
    <<: *executor
    command: [executor, "--advertise-url=http://executor-3:50053", --metrics-port=9090]
    volumes: ["executor-3:/var/lib/ancho"]

volumes:
  scheduler-1:
  scheduler-2:
  scheduler-3:
  executor-1:
  executor-2:
  executor-3:
