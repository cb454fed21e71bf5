/** The image of a stock server: Debian with systemd, its own kernel and AppArmor, and without Node.js or Shoal. */
import type { StockSystem } from "../record.ts";
import { type ImageRecipe, mmdebstrapCommand, ramdiskBuildScript } from "./image-scripts.ts";

interface Release {
  readonly suite: string;
  readonly extraPackages: readonly string[];
  readonly hasSelinux?: true;
}

/**
 * In Debian 13, firewalld conflicts with cloud-init. In Debian 12, the Docker CLI is packaged only
 * together with dockerd.
 */
const releases: Readonly<Record<StockSystem, Release>> = {
  "debian-12": { suite: "bookworm", extraPackages: ["firewalld"] },
  "debian-13": { suite: "trixie", extraPackages: ["docker-cli"] },
  // Debian 12's SELinux policy has no module for containers.
  "debian-13-selinux": {
    suite: "trixie",
    extraPackages: ["docker-cli", "selinux-policy-default", "auditd"],
    hasSelinux: true,
  },
};

/** Returns true if the system boots with SELinux, in permissive mode, instead of AppArmor. */
export function usesSelinux(system: StockSystem): boolean {
  return releases[system].hasSelinux === true;
}

const labelFilesScript =
  "setfiles -m -F -e /proc -e /sys -e /dev /etc/selinux/default/contexts/files/file_contexts /\n";

const packages = [
  ...["systemd-sysv", "udev", "dbus", "apparmor", "linux-image-cloud-amd64", "busybox-static"],
  ...[
    "openssh-server",
    "sudo",
    "cloud-init",
    "ca-certificates",
    "curl",
    "iproute2",
    "kmod",
    "procps",
  ],
  // Guests cannot download packages, so the image includes the firewalls. All of them are disabled.
  ...["nftables", "ufw"],
  // The dependencies of Shoal's package.
  ...["restic", "rsync", "haproxy", "iputils-arping"],
];

/**
 * The init program of the RAM disk. It mounts the root file system, unpacks the machine's configuration from the second disk at the
 * first boot, and starts systemd. Debian's initramfs does the same with udev, which takes much longer on an emulated CPU.
 */
const ramdiskScript = `#!/bin/busybox sh
/bin/busybox mount -t proc proc /proc
case " $(/bin/busybox cat /proc/cmdline) " in *" shoal.probe "*) /bin/busybox poweroff -f ;; esac
/bin/busybox mount -t devtmpfs dev /dev
for module in $(/bin/busybox cat /modules); do /bin/busybox insmod "/$module"; done
/bin/busybox mount -t ext4 -o noatime,noinit_itable /dev/vda /root || /bin/busybox poweroff -f
if [ ! -e /root/var/lib/shoal-machine/configured ]; then
  /bin/busybox tar -C /root -xf /dev/vdb || /bin/busybox poweroff -f
  /bin/busybox touch /root/var/lib/shoal-machine/configured
fi
/bin/busybox mount --move /dev /root/dev
/bin/busybox umount /proc
exec /bin/busybox switch_root /root /sbin/init
`;

/** NoCloud is the only data source, so cloud-init contacts no metadata service. The driver configures the network and SSH. */
const cloudInitSettings = `datasource_list: [NoCloud]
network: {config: disabled}
ssh_deletekeys: false
ssh_genkeytypes: []
disable_root: false
users: []
apt: {preserve_sources_list: true}
growpart: {mode: "off"}
resize_rootfs: false
locale: false
`;

/** Runs in the new system. It also removes the name servers, package sources and identity that mmdebstrap took from the host. */
const setupScript = ({ extraPackages, hasSelinux }: Release): string => `set -e
cd /tmp
version=$(ls /usr/lib/modules)
${ramdiskBuildScript}
cp "/boot/vmlinuz-$version" /boot/kernel
cp /usr/lib/shoal-guest/cloud-init /etc/cloud/cloud.cfg.d/99-shoal-machine.cfg
chmod 644 /etc/cloud/cloud.cfg.d/99-shoal-machine.cfg
mkdir -p /var/lib/shoal-machine
echo "/dev/vda / ext4 noatime,noinit_itable 0 0" > /etc/fstab
systemctl enable systemd-networkd.service
${extraPackages.includes("firewalld") ? "systemctl disable firewalld.service" : ""}
systemctl mask apt-daily.timer apt-daily-upgrade.timer serial-getty@ttyS0.service
rm -rf /etc/ssh/ssh_host_* /etc/resolv.conf /var/lib/dbus/machine-id /usr/lib/shoal-guest
: > /etc/machine-id
: > /etc/apt/sources.list
rm -f /etc/apt/sources.list.d/*
${hasSelinux ? labelFilesScript : ""}`;

export function stockRecipe(system: StockSystem): ImageRecipe {
  const files = { ramdisk: ramdiskScript, "cloud-init": cloudInitSettings };
  const release = releases[system];
  const contents = {
    suite: release.suite,
    packages: [...packages, ...release.extraPackages],
    files,
    setupScript: setupScript(release),
  };
  return {
    name: system,
    files,
    command: (root, filesDirectory) => [
      // The kernel's package would build an initramfs that the guests do not use.
      ...["env", "INITRD=No"],
      ...mmdebstrapCommand(contents, root, filesDirectory),
    ],
  };
}
