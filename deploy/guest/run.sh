#!/bin/sh
# Boots the guest in DIR without a network, and runs checks.sh in it with the archive of `make dist`.
set -eu
dir="${1:?usage: run.sh DIR ARCHIVE}"
archive="${2:?usage: run.sh DIR ARCHIVE}"
stage="$(mktemp -d "$dir/stage.XXXXXX")"
trap 'rm -rf "$stage"' EXIT

mkdir "$stage/payload"
cp -r "$(dirname "$0")/.." "$stage/payload/deploy"
cp "$archive" "$stage/payload/ancho.tar.gz"
ln "$dir/base.tar" "$stage/payload/"
mkfs.ext4 -q -L payload -d "$stage/payload" "$stage/payload.img" 4G

# With -snapshot, writes outlast a reboot but not this process.
TMPDIR="$stage" timeout --foreground 1h qemu-system-x86_64 -accel "${ACCEL:-tcg}" -cpu max -smp 2 -m 4G \
    -nodefaults -nic none -display none -snapshot \
    -drive "file=$dir/root.img,format=raw,if=virtio" -drive "file=$stage/payload.img,format=raw,if=virtio" \
    -kernel "$dir/vmlinuz" -initrd "$dir/initrd.img" -append "root=LABEL=root rw console=ttyS0 quiet" \
    -serial "file:$dir/console.log" -serial stdio </dev/null | tee "$dir/checks.log"
grep -q '^all checks passed' "$dir/checks.log" || { echo "the checks failed; see also $dir/console.log" >&2; exit 1; }
