# One image for both roles: `docker run … ancho scheduler …`, `docker run … ancho executor …`.
# Build it from the root of the repository: docker build -f deploy/Dockerfile -t ancho .

FROM rust:1.100-bookworm AS build
# A build dependency reads C headers with libclang. The web console embeds CodeMirror and Chart.js.
# Only licenses.py needs Python, and Debian's is enough for it.
RUN apt-get update && apt-get install -y --no-install-recommends libclang-dev libjs-chart.js libjs-codemirror python3 \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
ENV CARGO_TARGET_DIR=/target
RUN cargo build --locked --workspace --bin ancho --release && python3 deploy/licenses.py >THIRD-PARTY-LICENSES

FROM debian:bookworm-slim
# Certificates for S3; curl for health checks; the time zone database for columns with named zones.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates curl tzdata && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 5005 --create-home --home-dir /var/lib/ancho ancho
# A new volume takes its owner from the directory that it is mounted on.
RUN install -d -o ancho -g ancho /etc/ancho/ca /etc/ancho/tls /etc/ancho/auth
COPY --from=build /target/release/ancho /usr/local/bin/ancho
COPY --from=build /src/LICENSE /src/THIRD-PARTY-LICENSES /usr/local/share/doc/ancho/
COPY deploy/init-secrets.sh /usr/local/bin/ancho-init-secrets
USER ancho
VOLUME /var/lib/ancho
# Inside a container every address must be listened on; --advertise-url then says how the others reach this one.
# So a node starts only with TLS and authentication, or with ANCHO_ALLOW_INSECURE=true.
ENV ANCHO_DATA_DIR=/var/lib/ancho ANCHO_BIND=0.0.0.0 ANCHO_LOG_FORMAT=json
# Flight SQL, schedulers' internal service, executors, HTTP, Prometheus, PostgreSQL clients.
EXPOSE 50051 50052 50053 8090 9090 50432
STOPSIGNAL SIGTERM
ENTRYPOINT ["ancho"]
