#!/bin/bash
# Becomes the init of a host, inside new namespaces: systemd, on a root of the host's own. It shares
# only /usr, and what the host changes in it stays on the host's disk.
# $1: the host's disk. $2: the layers of /usr, separated by colons, the top one first.
set -eu
disk=$1

mount --make-rprivate /
mount --bind "$disk" "$disk"
cd "$disk"
mount -t overlay -o "lowerdir=$2,upperdir=$disk/usr.upper,workdir=$disk/usr.work" overlay usr
mount --bind units usr/lib/systemd/system
mount -t tmpfs tmpfs usr/lib/systemd/system-generators
mount --bind local usr/local
# A file system that all hosts share.
mkdir -p ../backup backup
mount --bind ../backup backup

mount -t proc proc proc
mount --bind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=1777 tmpfs tmp

mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev/
ln -s /proc/self/fd dev/fd
touch dev/log
mkdir dev/shm dev/pts
mount -t tmpfs -o mode=1777 tmpfs dev/shm
mount -t devpts -o ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx

pivot_root . mnt
umount -l /mnt
systemd-tmpfiles --create --prefix=/run/haproxy --prefix=/run/postgresql
exec env -i container=other LANG=C.UTF-8 \
    PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    SYSTEMD_LOG_TARGET=console /lib/systemd/systemd --system --unit=multi-user.target \
    --show-status=no
