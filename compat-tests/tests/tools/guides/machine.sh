#!/bin/bash
# Usage: machine.sh BINARY, in new mount, network and PID namespaces.
#
# Runs ./script on an empty machine, where a guide can use any port and path. The machine sees the
# host's /usr read-only, and the current directory as /test. Its processes end with the script.
set -eu
mkdir machine
mount -t tmpfs -o mode=755 machine machine
cd machine
mkdir -p dev etc opt proc root run test tmp usr var/lib var/log
chmod 1777 tmp
mount --bind -o ro /usr usr
ln -s usr/bin usr/sbin usr/lib usr/lib64 .
mount -t proc proc proc
mount --bind .. test
for device in null urandom; do
    touch "dev/$device"
    mount --bind "/dev/$device" "dev/$device"
done
ln -s /proc/self/fd dev/fd
cp -a /etc/alternatives etc
# Debian's JDK links to its settings there.
find /etc -maxdepth 1 -name 'java*' -exec cp -a {} etc ';'
printf '%s\n' root:x:0:0::/root:/bin/bash zookeeper:x:100:100::/var/lib/zookeeper:/bin/sh >etc/passwd
printf '%s\n' root:x:0: zookeeper:x:100: >etc/group
echo "127.0.0.1 localhost $HOSTNAME" >etc/hosts
install "$1" opt/oxkeeper
ip link set lo up
exec chroot . env -i -C /root HOME=/root PATH=/opt:/usr/bin:/usr/sbin bash -e -o pipefail /test/script
