#!/bin/sh
# Runs beside an executor. If the pod is stopped because its StatefulSet has shrunk, it drains the executor, lets it stop, and
# removes it from the cluster. The executor's preStop hook waits for the lock on LOCK_DIR, which this script holds until then.
# _scale-in.tpl sets the variables in capitals.
set -u

# Exists while a drain by this script may be in effect. A drain by an operator is not ours to undo.
marker="$VOLUME/scaled-away"

log() { echo "$(date -u +%FT%TZ) $*"; }

# Sets `status`, which is 000 without a response, and `reply`. $1 is a header, which stays out of the command line.
request() {
    header=$1
    shift
    reply=$(printf '%s\n' "$header" | curl --silent --show-error --noproxy '*' --header @- --write-out '%{http_code}' "$@" 2>&1)
    status=${reply#"${reply%???}"}
    reply=${reply%???}
}

credentials() {
    if [ -n "${TOKEN_FILE:-}" ]; then
        echo "Authorization: Bearer $(cat "$TOKEN_FILE")"
    elif [ -n "${PASSWORD_FILE:-}" ]; then
        echo "Authorization: Basic $(printf 'admin:%s' "$(cat "$PASSWORD_FILE")" | base64 -w 0)"
    fi
}

# Sends the JSON $2 to the route $1 of a scheduler.
post() {
    case $SCHEDULERS in
    # Only this name is certain to be in the nodes' certificate.
    https:*) set -- --data "$2" --cacert "$CA_FILE" --connect-to "::${SCHEDULERS#*//}" "https://ancho-node.internal$1" ;;
    *) set -- --data "$2" "$SCHEDULERS$1" ;;
    esac
    request "$(credentials)" --max-time 20 --header 'Content-Type: application/json' "$@"
    [ "$status" = 200 ]
}

# Succeeds also if the cluster does not know the executor.
act() {
    post "/v1/cluster/$1" "{\"executor\": \"$id\"}" || [ "$status" = 404 ] || {
        log "$1: $status $reply"
        return 1
    }
}

# Sets `id`. A URL could also name an executor whose volume was lost.
read_id() {
    id=$(sed -n 's/.*"executor_id": *"\([^"]*\)".*/\1/p' "$VOLUME/executor/executor.json") && [ -n "$id" ]
}

# Sets `fate`: `stays`, `leaves`, `closes` if all executors stop, `uninstalled` or `unknown`.
read_fate() {
    case $KUBERNETES_SERVICE_HOST in
    *:*) host="[$KUBERNETES_SERVICE_HOST]" ;;
    *) host=$KUBERNETES_SERVICE_HOST ;;
    esac
    request "Authorization: Bearer $(cat "$ACCOUNT_DIR/token")" --max-time 5 --cacert "$ACCOUNT_DIR/ca.crt" \
        "https://$host:$KUBERNETES_SERVICE_PORT$SCALE_PATH"
    case $status in
    200)
        # The API omits a count of 0.
        replicas=$(printf %s "$reply" | tr -d ' \n' | sed -n 's/.*"spec":{"replicas":\([0-9]*\).*/\1/p')
        if [ "${replicas:-0}" -eq 0 ]; then
            fate=closes
        elif [ "${POD_NAME##*-}" -lt "$replicas" ]; then
            fate=stays
        else
            fate=leaves
        fi
        return
        ;;
    # An uninstall deletes the Role too.
    403 | 404) fate=uninstalled ;;
    *) fate=unknown ;;
    esac
    log "read the StatefulSet: $status $reply"
}

undrain() { read_id && act undrain && rm -f "$marker" && log "executor $id takes partitions again"; }

# Draining again changes nothing, and returns the number of partitions that are left.
is_drained() {
    act drain || return
    [ "$status" = 200 ] || return 0
    left=$(printf %s "$reply" | sed -n 's/.*"partitions": *\([0-9]*\).*/\1/p')
    log "executor $id has $left partitions"
    [ "$left" = 0 ] || return
    # Queries that began before a move still read the old copy.
    post /v1/sql "{\"sql\": \"SELECT count(*) AS moves FROM system.moves WHERE '$id' IN (from_executor, to_executor)\"}"
    case $reply in
    *'"moves":0}'*) ;;
    *) log "waiting for its moves: $status $reply" && return 1 ;;
    esac
}

# Fails if the drain is cancelled or times out.
drain() {
    deadline=$(($(date +%s) + DRAIN_TIMEOUT))
    pause=0
    touch "$marker"
    until is_drained; do
        if [ "$(date +%s)" -ge "$deadline" ]; then
            log "executor $id is not drained after $DRAIN_TIMEOUT s; its volume keeps the rest. Scale up again to serve it"
            return 1
        fi
        pause=$((pause < 10 ? pause + 1 : 10))
        sleep "$pause"
        read_fate
        if [ "$fate" != leaves ] && [ "$fate" != unknown ]; then
            log "the scale-in is cancelled"
            undrain
            return 1
        fi
    done
}

is_stopping=false
trap 'is_stopping=true' TERM INT
exec 9<"$LOCK_DIR"
flock 9
log "waiting for the pod to stop"
until $is_stopping; do
    [ ! -e "$marker" ] || undrain
    # Unlike a command in the foreground, `wait` ends at a signal.
    $is_stopping || { sleep 5 9<&- >/dev/null 2>&1 & wait $!; }
done

for pause in 0 1 2 4 8; do
    sleep "$pause"
    read_fate
    [ "$fate" = unknown ] || break
done
# Lets the schedulers stop first, so that no executor hands partitions to one that stops a moment later.
[ "$fate" != uninstalled ] || sleep 10
if [ "$fate" != leaves ] || ! read_id; then
    log "stopping without a drain"
    exit 0
fi

drain || exit 0
flock --unlock 9
# The cluster refuses until the executor has stopped.
deadline=$(($(date +%s) + STOP_TIMEOUT))
until sleep 1 && act remove; do
    [ "$(date +%s)" -lt "$deadline" ] || exit 1
done
rm -f "$marker"
log "executor $id is removed"
