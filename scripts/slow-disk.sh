#!/bin/sh
# Runs a command whose temporary folder is on a disk that writes 30 MB/s. Needs root, and the blkio controller of cgroup v1.
set -e
folder=$(mktemp -d)
group=/sys/fs/cgroup/blkio/quorate-$$
trap 'set +e; umount -l "$folder/disk"; rm -f "$folder/image"; rmdir "$folder/disk" "$folder" "$group"' EXIT
trap 'exit 1' INT TERM
mkdir "$folder/disk" "$group"
truncate -s 16G "$folder/image"
# Otherwise, the kernel would write these tables during the measurement.
mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 "$folder/image"
mount -o loop "$folder/image" "$folder/disk"
echo "$(mountpoint -d "$folder/disk") 30000000" >"$group/blkio.throttle.write_bps_device"
TMPDIR=$folder/disk sh -c 'echo $$ >"$0/cgroup.procs" && exec "$@"' "$group" "$@"
