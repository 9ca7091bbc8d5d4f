# Three schedulers and three executors on one machine: docker compose -f deploy/compose.yaml up --wait
# Build the image first: docker build -f deploy/Dockerfile -t ancho .
#
# The first start creates a CA, a certificate and admin's password in volumes. ANCHO_SECURITY=insecure turns TLS and
# authentication off. See docker.md.
name: ancho

x-image: &image
  image: ${ANCHO_IMAGE:-ancho}
  pull_policy: ${ANCHO_PULL_POLICY:-never}

x-node: &node
  <<: *image
  env_file: compose/${ANCHO_SECURITY:-require}.env
  depends_on:
    init: {condition: service_completed_successfully}
  restart: unless-stopped
  # Docker's default of 10 s would kill a node while it hands over its work.
  stop_grace_period: 60s
  ulimits:
    nofile: 65536
  # Docker's default keeps every line.
  logging:
    driver: json-file
    options: {max-size: 50m, max-file: "2"}

x-scheduler: &scheduler
  <<: *node
  # A node derives its --memory from this limit.
  mem_limit: ${ANCHO_SCHEDULER_LIMIT:-2g}
  environment:
    ANCHO_DEFAULT_REPLICAS: ${ANCHO_DEFAULT_REPLICAS:-2}
    ANCHO_POSTGRES_LISTEN_PORT: "50432"
    ANCHO_PEERS: 1=http://scheduler-1:50052,2=http://scheduler-2:50052,3=http://scheduler-3:50052
  healthcheck:
    # Succeeds once this scheduler has caught up with a leader.
    test: [CMD, curl, -fsS, --noproxy, "*", "http://127.0.0.1:9090/v1/quorum"]
    interval: 5s
    timeout: 5s
    start_period: 60s

x-executor: &executor
  <<: *node
  mem_limit: ${ANCHO_EXECUTOR_LIMIT:-4g}
  environment:
    ANCHO_SCHEDULER_ADDRESS: http://scheduler-1:50052,http://scheduler-2:50052,http://scheduler-3:50052

services:
  # The only container with the CA's key.
  init:
    <<: *image
    network_mode: none
    environment:
      ANCHO_SECURITY: ${ANCHO_SECURITY:-}
      ANCHO_HOSTS: scheduler-1,scheduler-2,scheduler-3${ANCHO_HOSTS:+,${ANCHO_HOSTS:-}}
    entrypoint:
      - sh
      - -ec
      - |
        last=/etc/ancho/ca/security-mode
        if [ -e $$last ]; then was=$$(cat $$last); elif [ -n "$$(ls /var/lib/ancho)" ]; then was=insecure; else was=require; fi
        if [ -z "$$ANCHO_SECURITY" ] && [ "$$was" != require ]; then
          echo "This cluster has run without authentication, and the default would lock out its clients." >&2
          echo "Keep it as it is with ANCHO_SECURITY=$$was, or secure it with ANCHO_SECURITY=require; see deploy/securing.md." >&2
          exit 1
        fi
        ancho-init-secrets /etc/ancho "$$ANCHO_HOSTS"
        echo "$${ANCHO_SECURITY:-require}" >$$last
    volumes: ["ca:/etc/ancho/ca", "tls:/etc/ancho/tls", "auth:/etc/ancho/auth", "scheduler-1:/var/lib/ancho:ro"]
  scheduler-1:
    <<: *scheduler
    command: [scheduler, "--advertise-url=http://scheduler-1:50052"]
    ports: ["127.0.0.1:50051:50051", "127.0.0.1:8090:8090", "127.0.0.1:50432:50432"]
    volumes: ["scheduler-1:/var/lib/ancho", "tls:/etc/ancho/tls:ro", "auth:/etc/ancho/auth:ro"]
  scheduler-2:
    <<: *scheduler
    command: [scheduler, "--advertise-url=http://scheduler-2:50052"]
    ports: ["127.0.0.1:50061:50051", "127.0.0.1:8091:8090", "127.0.0.1:50433:50432"]
    volumes: ["scheduler-2:/var/lib/ancho", "tls:/etc/ancho/tls:ro", "auth:/etc/ancho/auth:ro"]
  scheduler-3:
    <<: *scheduler
    command: [scheduler, "--advertise-url=http://scheduler-3:50052"]
    ports: ["127.0.0.1:50071:50051", "127.0.0.1:8092:8090", "127.0.0.1:50434:50432"]
    volumes: ["scheduler-3:/var/lib/ancho", "tls:/etc/ancho/tls:ro", "auth:/etc/ancho/auth:ro"]
  executor-1:
    <<: *executor
    command: [executor, "--advertise-url=http://executor-1:50053", --metrics-port=9090]
    volumes: ["executor-1:/var/lib/ancho", "tls:/etc/ancho/tls:ro"]
  executor-2:
    <<: *executor
    command: [executor, "--advertise-url=http://executor-2:50053", --metrics-port=9090]
    volumes: ["executor-2:/var/lib/ancho", "tls:/etc/ancho/tls:ro"]
  executor-3:
    <<: *executor
    command: [executor, "--advertise-url=http://executor-3:50053", --metrics-port=9090]
    volumes: ["executor-3:/var/lib/ancho", "tls:/etc/ancho/tls:ro"]

volumes:
  ca:
  tls:
  auth:
  scheduler-1:
  scheduler-2:
  scheduler-3:
  executor-1:
  executor-2:
  executor-3:
