/**
 * The scripts that run in a guest before shoald: first the RAM disk's init, then PID 1 on the
 * machine's disk.
 *
 * The guest has no systemd or udev. On an emulated CPU, each would take longer than the rest of the
 * boot.
 */

/**
 * The RAM disk's init. It loads the disk drivers in the order listed in /modules. With
 * `shoal.probe` on the kernel command line, it powers off immediately.
 */
export const ramdiskScript = `#!/bin/busybox sh
/bin/busybox mount -t proc proc /proc
case " $(/bin/busybox cat /proc/cmdline) " in *" shoal.probe "*) /bin/busybox poweroff -f ;; esac
/bin/busybox mount -t devtmpfs dev /dev
for module in $(/bin/busybox cat /modules); do /bin/busybox insmod "/$module"; done
/bin/busybox mount -t ext4 -o noatime,noinit_itable /dev/vda /root || exec /bin/busybox sh
/bin/busybox mount --move /dev /root/dev
/bin/busybox umount /proc
exec /bin/busybox switch_root /root /usr/lib/shoal-guest/init
`;

/**
 * The first stage of PID 1. It unpacks the machine-specific files from the second disk, which is a
 * tar archive. Shoal's files on the third disk are unpacked only once, because an upgrade replaces
 * them on the machine's disk.
 */
export const guestInitScript = `#!/bin/sh
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8
mount -t proc -o nosuid,nodev,noexec proc /proc
mount -t sysfs -o nosuid,nodev,noexec sys /sys
mount -t tmpfs -o mode=755,nosuid,nodev tmpfs /run
mount -t tmpfs -o mode=1777,nosuid,nodev tmpfs /tmp
mkdir -p /dev/pts /dev/shm /run/lock
mount -t devpts -o mode=620,ptmxmode=666 devpts /dev/pts
mount -t tmpfs -o mode=1777,nosuid,nodev tmpfs /dev/shm
mount -t cgroup2 -o nosuid,nodev,noexec cgroup2 /sys/fs/cgroup
ln -sfn /proc/self/fd /dev/fd
tar -C / -xf /dev/vdb
if [ ! -e /var/lib/shoal-machine/installed ]; then
  tar -C / -xf /dev/vdc && mkdir -p /var/lib/shoal-machine && : > /var/lib/shoal-machine/installed
fi
exec sh /etc/shoal/machine/start
`;

/**
 * The second stage of PID 1. It reads the `settings` file, runs the `ip` commands in the `network`
 * file, and starts SSH and shoald. On SIGTERM, it stops shoald gracefully and then powers off.
 */
export const guestStartScript = `cd /etc/shoal/machine
. ./settings
hostname "$NAME"
ip link set lo up
modprobe virtio_net
ip link set eth0 up
ip -batch network
dropbearconvert openssh dropbear host-key.pem /run/host-key 2>/dev/null
dropbear -s -r /run/host-key
cd /
stopping=
trap 'stopping=1; kill -TERM $daemon' TERM
shoal-core init --keep --restart -- sh /etc/shoal/machine/daemon unix:///run/shoal/shoal.sock &
daemon=$!
while kill -0 $daemon 2>/dev/null; do wait $daemon; done
while [ -z "$stopping" ]; do sleep 60 & wait $!; done
kill -TERM -1
sleep 0.2
kill -KILL -1
sync
mount -o remount,ro /
busybox poweroff -f
`;
