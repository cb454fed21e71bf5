/**
 * Programs of a guest before shoald: the RAM disk's, then pid 1 on the machine's disk.
 *
 * There is no systemd and no udev: on an emulated processor each would cost more time than all the rest of the start.
 */

/** Program of the RAM disk. Loads the disk's drivers in the order of /modules; `shoal.probe` on the command line only proves that the accelerator runs a kernel. */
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
 * Pid 1 of a guest until it has its own files: the second disk is a tar archive with them. The third one has Shoal's, which are
 * unpacked once, because an upgrade changes them on the machine's disk.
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

/** Pid 1 from then on: network, ssh, shoald. SIGTERM ends shoald in order, then everything. Arguments of the text: none; it reads \`settings\` beside it. */
export const guestStartScript = `cd /etc/shoal/machine
. ./settings
hostname "$NAME"
ip link set lo up
modprobe virtio_net
ip addr add "$ADDRESS" dev eth0
ip link set eth0 up
ip route add default via "$GATEWAY"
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
