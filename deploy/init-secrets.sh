#!/bin/sh
# Creates what a secure cluster needs below DIR, and keeps what is there already:
#
#   ca/    ca.crt, ca.key              only for issuing certificates; no node needs it
#   tls/   ca.crt, node.crt, node.key  for every node
#   auth/  admin-password              for the schedulers
set -eu

case "${1:--}" in -*)
    echo "usage: ancho-init-secrets DIR [HOST,...]    HOST is a name or address at which clients connect" >&2
    exit 2
    ;;
esac
dir="$1"
shift
for host in "$@"; do
    shift
    [ -z "$host" ] || set -- "$@" --host "$host"
done

PATH="$(dirname "$0"):$PATH"
mkdir -p "$dir/ca" "$dir/tls" "$dir/auth"

if [ ! -e "$dir/tls/node.crt" ]; then
    if [ ! -e "$dir/ca/ca.key" ]; then
        ancho tls init --dir "$dir/ca" "$@" >/dev/null
        rm "$dir/ca/node.crt" "$dir/ca/node.key"
        echo "created a CA in $dir/ca"
    fi
    ancho tls issue --dir "$dir/ca" --out "$dir/tls" "$@"
fi

password="$dir/auth/admin-password"
if [ ! -s "$password" ]; then
    (umask 077 && od -An -v -N24 -tx1 /dev/urandom | tr -d ' \n' >"$password.tmp")
    [ "$(wc -c <"$password.tmp")" -eq 48 ]
    mv "$password.tmp" "$password"
    echo "wrote the password of admin to $password"
fi
