#!/bin/sh
# Usage: dockerd.sh DIRECTORY DATA_DIRECTORY
# Runs Docker's daemon on DIRECTORY/socket, as the first process of new mount, network and process namespaces.
# The host's control groups and sysctls are read-only in there, so containers have no limits. See docker.py.
set -eu
[ $$ = 1 ]
ip link set lo up
for group in /sys/fs/cgroup /sys/fs/cgroup/*/; do
    if mountpoint -q "$group"; then mount -o bind,remount,ro "$group"; fi
done
umount /sys/fs/cgroup/unified 2>/dev/null || true
for part in kernel fs vm; do
    mount --bind /proc/sys/$part /proc/sys/$part
    mount -o bind,remount,ro /proc/sys/$part
done
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/lib
mkdir /run/bin /run/opt
mount --rbind /opt /run/opt # containerd creates a directory in /opt, where the tools may be too.
mount -t tmpfs tmpfs /opt
ln -s /run/opt/* /opt

printf '#!/bin/sh\nexec crun --cgroup-manager=disabled "$@"\n' >/run/bin/runc
chmod +x /run/bin/runc
ln -s /bin/true /run/bin/modprobe
ln -s "$(command -v tini-static)" /run/bin/docker-init
echo '{"deprecated-key-path": "/run/key.json"}' >/run/daemon.json
PATH=/run/bin:$PATH exec tini-static -- dockerd --config-file /run/daemon.json --host "unix://$1/socket" \
    --iptables=false --ip-masq=false --storage-driver vfs --default-ulimit nofile=1024:1024 \
    --data-root "$2" --oom-score-adjust "$(cat /proc/self/oom_score_adj)"
