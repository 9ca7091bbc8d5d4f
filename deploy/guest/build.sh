#!/bin/sh
# Builds a Debian guest and a base image for containers in DIR, unless they are there. Needs root.
set -eu
dir="${1:?usage: build.sh DIR}"
[ ! -e "$dir/root.img" ] || exit 0
mkdir -p "$dir"
stage="$(mktemp -d "$dir/stage.XXXXXX")"
trap 'rm -rf --one-file-system "$stage"' EXIT

# Its mounts end with the namespace.
bootstrap() {
    unshare --mount debootstrap --variant=minbase --include="$3" "$1" "$2" ${DEBIAN_MIRROR:+"$DEBIAN_MIRROR"}
    rm -f "$2"/var/cache/apt/archives/*.deb
    : >"$2/etc/resolv.conf"
    : >"$2/etc/apt/sources.list"
}

# The guest has no network, so the base image has the packages that the Dockerfile installs.
if [ ! -e "$dir/base.tar" ]; then
    bootstrap bookworm "$stage/base" ca-certificates,curl,tzdata
    tar -C "$stage/base" -cf "$stage/base.tar" .
    mv "$stage/base.tar" "$dir/"
fi

# Debian 13 is the first with Compose 2.
root="$stage/root"
bootstrap trixie "$root" linux-image-cloud-amd64,systemd-sysv,udev,dbus,apparmor,docker.io,docker-cli,docker-buildx,docker-compose
echo guest >"$root/etc/hostname"
echo "127.0.0.1 localhost guest" >"$root/etc/hosts"
echo "LABEL=payload /mnt ext4 ro 0 0" >"$root/etc/fstab"
cat >"$root/etc/systemd/system/checks.service" <<'UNIT'
[Unit]
SuccessAction=poweroff
FailureAction=poweroff

[Service]
Environment=HOME=/root
ExecStart=/bin/sh /mnt/deploy/guest/checks.sh
StandardOutput=file:/dev/ttyS1
UNIT
ln -s ../checks.service "$root/etc/systemd/system/multi-user.target.wants/"
cp "$root"/boot/vmlinuz-* "$dir/vmlinuz"
cp "$root"/boot/initrd.img-* "$dir/initrd.img"
mkfs.ext4 -q -L root -d "$root" "$stage/root.img" 16G
mv "$stage/root.img" "$dir/"
