#!/bin/sh
# PID 1 of a Machine (machine.py), in its own namespaces. Creates an overlay of the host's root file system that stores
# all changes in $1, and starts systemd in it.
set -eu
changes=$1 root=$1/root
mount --make-rprivate /
mkdir -p "$changes/upper" "$changes/work" "$root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$changes/upper,workdir=$changes/work" "$root"

# Kernel settings must not be changed, and there are no devices to manage.
mount -t proc proc "$root/proc"
mount --bind "$root/proc/sys" "$root/proc/sys"
mount -o remount,bind,ro "$root/proc/sys"
mount -t sysfs -o ro sysfs "$root/sys"
mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
mount -t tmpfs -o mode=755 tmpfs "$root/dev"
for device in null zero full random urandom tty; do
    touch "$root/dev/$device"
    mount --bind "/dev/$device" "$root/dev/$device"
done
ln -s /proc/self/fd "$root/dev/fd"
ln -s pts/ptmx "$root/dev/ptmx"
mkdir "$root/dev/pts" "$root/dev/shm"
mount -t devpts devpts "$root/dev/pts"
mount -t tmpfs -o mode=755 tmpfs "$root/run"
mount -t tmpfs -o mode=1777 tmpfs "$root/tmp"

# The overlay does not include a clone that is under /tmp or on another file system.
clone=$(realpath "$(dirname "$0")/../../..")
if [ ! -e "$root$clone/pyproject.toml" ]; then
    mkdir -p "$root$clone" "$changes/clone-upper" "$changes/clone-work"
    mount -t overlay overlay -o "lowerdir=$clone,upperdir=$changes/clone-upper,workdir=$changes/clone-work" "$root$clone"
fi

if [ -e "$changes/venv" ]; then # see wheel.py
    mkdir -p "$root/opt/caveau-venv" "$changes/venv-upper" "$changes/venv-work"
    mount -t overlay overlay -o "lowerdir=$changes/venv,upperdir=$changes/venv-upper,workdir=$changes/venv-work" "$root/opt/caveau-venv"
fi

# The network is isolated.
ip link set lo up
ip link add lan type veth peer name outside
ip link set outside up
ip address add 192.0.2.5/24 dev lan
ip link set lan up
ip route add default via 192.0.2.1

cd "$root"
if [ ! -e "$changes/booted" ]; then # disable the host's services
    rm -rf etc/systemd/system etc/rc?.d etc/caveau var/lib/caveau
    mkdir -p etc/systemd/system
    ln -s /lib/systemd/system/multi-user.target etc/systemd/system/default.target
    echo vault >etc/hostname
    touch "$changes/booted"
fi
mkdir -p .before
pivot_root . .before
umount -l /.before
mount --make-shared /run # systemd prepares the credentials of a service in another mount namespace.
exec env -i container=test PATH=/usr/sbin:/usr/bin:/sbin:/bin /lib/systemd/systemd --system
