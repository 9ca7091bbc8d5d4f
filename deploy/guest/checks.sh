#!/bin/sh
# Runs in the guest, at each boot. It follows deploy/systemd.md and deploy/docker.md.
set -eu
[ "$(cat /etc/hostname)" = guest ] && [ -e /mnt/base.tar ] || { echo "this script is for the guest: run  make test-deploy" >&2; exit 1; }
cd /root
export ANCHO_URL=grpc+tls://localhost:50051 ANCHO_USER=admin

fail() { echo "FAILED: $*"; exit 1; }
passed() { echo "passed: $*"; }

show_logs() {
    journalctl --no-pager -n 40 -u 'ancho-*'
    for container in $(docker ps -aq); do docker logs --tail 15 "$container"; done
}
trap show_logs EXIT

eventually() {
    deadline=$(($(date +%s) + 300))
    until "$@" 2>/tmp/error; do
        [ "$(date +%s)" -lt "$deadline" ] || fail "$*: $(cat /tmp/error)"
        sleep 3
    done
}

sql() { ancho sql --tls-ca ca.crt --password-file admin-password --format csv -c "$1"; }
answers() { [ "$(sql "$1" | tail -n 1)" = "$2" ]; }
has_rows() { eventually answers "SELECT count(*), sum(k) FROM t" "$1,$(($1 * ($1 + 1) / 2))"; }

# The key makes a repeated insert harmless.
add_row() {
    eventually sql "INSERT OR REPLACE INTO t VALUES ($1)" >/dev/null
    has_rows "$1"
}

# $1 is the number of executors.
first_use() {
    eventually answers "SELECT count(*) FROM system.executors" "$1"
    eventually sql "CREATE TABLE IF NOT EXISTS t (k INT PRIMARY KEY)" >/dev/null
    add_row 1
    echo wrong >wrong-password
    if ancho sql --tls-ca ca.crt --password-file wrong-password -c "SELECT 1"; then fail "a wrong password is accepted"; fi
}

install_units() {
    tar -xzf /mnt/ancho.tar.gz -C /usr/local --strip-components=1
    echo "$(ancho --version | head -n 1); Debian $(cat /etc/debian_version); $(systemctl --version | head -n 1)"
    ancho-init-secrets secrets guest
    useradd --system ancho && mkdir -p /etc/ancho && systemctl daemon-reload
    cp -r secrets/tls secrets/auth /etc/ancho/
    chown -R root:ancho /etc/ancho && chmod -R u=rwX,g=rX,o= /etc/ancho
    cp secrets/tls/ca.crt secrets/auth/admin-password .
    printf '%s\n' ANCHO_NODE_ID=1 ANCHO_PEERS=1=http://guest:50052 ANCHO_BIND=0.0.0.0 ANCHO_ADVERTISE_URL=http://guest:50052 \
        ANCHO_DEFAULT_REPLICAS=1 "ANCHO_ARGS=--partition-wait 30s" >/etc/ancho/scheduler.env
    printf '%s\n' ANCHO_SCHEDULER_ADDRESS=http://guest:50052 ANCHO_BIND=0.0.0.0 ANCHO_ADVERTISE_URL=http://guest:50053 \
        "ANCHO_ARGS=--memory 1GiB" >/etc/ancho/executor.env
    systemctl enable --now ancho-scheduler ancho-executor
}

unit_has() { [ "$(systemctl show --value -p "$2" "$1")" = "$3" ]; }

units_before_reboot() {
    install_units
    first_use 1
    passed "the units start, and answer over TLS"
    row=1
    for unit in ancho-executor ancho-scheduler; do
        systemctl kill --signal=KILL "$unit"
        eventually unit_has "$unit" NRestarts 1
        row=$((row + 1))
        add_row "$row"
        passed "$unit is restarted after SIGKILL, with its data"
    done
}

units_after_reboot() {
    has_rows 3
    add_row 4
    passed "the units start after a reboot, with their data"
    systemctl stop ancho-executor ancho-scheduler
    unit_has ancho-executor Result success && unit_has ancho-scheduler Result success || fail "a unit did not stop cleanly"
    passed "the units stop cleanly"
}

# The archive's files stand in for the stage that compiles.
build_image() {
    echo "$(docker --version); $(docker compose version)"
    docker import /mnt/base.tar debian:bookworm-slim
    mkdir -p build/target/release build/src
    ln /usr/local/bin/ancho build/target/release/
    ln /usr/local/share/doc/ancho/LICENSE /usr/local/share/doc/ancho/THIRD-PARTY-LICENSES build/src/
    docker build --quiet --build-context build=build -f /mnt/deploy/Dockerfile -t ancho /mnt
    passed "the image builds"
}

containers() {
    docker network create ancho
    docker run --rm -v ancho-ca:/etc/ancho/ca -v ancho-tls:/etc/ancho/tls -v ancho-auth:/etc/ancho/auth \
        --entrypoint ancho-init-secrets ancho /etc/ancho s1
    node="-d --network ancho --stop-timeout 60 -m 4g --env-file /mnt/deploy/compose/require.env -v ancho-tls:/etc/ancho/tls:ro"
    docker run $node --name s1 -p 50051:50051 -p 8090:8090 -v ancho-s1:/var/lib/ancho -v ancho-auth:/etc/ancho/auth:ro \
        ancho scheduler --advertise-url http://s1:50052
    docker run $node --name e1 -v ancho-e1:/var/lib/ancho \
        ancho executor --scheduler-address http://s1:50052 --advertise-url http://e1:50053
    docker cp -q s1:/etc/ancho/tls/ca.crt .
    docker cp -q s1:/etc/ancho/auth/admin-password .
    first_use 1
    docker exec s1 ancho cluster status --password-file /etc/ancho/auth/admin-password
    docker stop e1 s1
    [ "$(docker inspect -f '{{.State.ExitCode}}' e1 s1 | sort -u)" = 0 ] || fail "a container did not stop cleanly"
    docker rm e1 s1
    passed "two containers start, answer and stop cleanly"
}

compose() { docker compose --progress quiet -f /mnt/deploy/compose.yaml "$@"; }
was_restarted() { [ "$(docker inspect -f '{{.RestartCount}}' "$1")" = 1 ]; }

compose_cluster() {
    compose up --wait
    compose cp scheduler-1:/etc/ancho/tls/ca.crt .
    compose cp scheduler-1:/etc/ancho/auth/admin-password .
    first_use 3
    passed "Compose starts three schedulers and three executors, which answer over TLS"
    for container in $(compose ps -q scheduler-1 executor-1); do
        # `docker kill` would count as a stop by hand.
        kill -KILL "$(docker inspect -f '{{.State.Pid}}' "$container")"
        eventually was_restarted "$container"
    done
    add_row 2
    passed "a scheduler and an executor are restarted after SIGKILL"
    compose down
    compose up --wait
    has_rows 2
    add_row 3
    compose down
    passed "data and secrets outlast the containers"
}

if [ ! -e rebooted ]; then
    units_before_reboot
    touch rebooted
    systemctl reboot
    exec sleep infinity
fi
units_after_reboot
build_image
containers
compose_cluster
trap - EXIT
echo "all checks passed"
