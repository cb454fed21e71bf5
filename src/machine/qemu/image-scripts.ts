/** Commands that make the disk of all guests out of Debian's packages. */
import { guestInitScript, ramdiskScript } from "./guest-scripts.ts";

/** Of Debian; the first one whose nodejs package is new enough for shoald. */
export const debianSuite = "trixie";

const packages = [
  ...["iproute2", "nftables", "kmod", "busybox-static", "dropbear-bin", "openssh-sftp-server"],
  ...["ca-certificates", "mount", "procps"],
];
/** Documentation below /usr/share that a guest does without: each file costs time when the disk is made. */
const leftOut = ["doc/*", "man/*", "locale/*", "info/*", "lintian/*"];

/** Files that makeKernelScript finds in the new system, by their names below /usr/lib/shoal-guest. */
export const guestFiles: Readonly<Record<string, string>> = {
  init: guestInitScript,
  ramdisk: ramdiskScript,
};

/**
 * Run in the new system. The kernel's package is unpacked, not installed: it would bring a RAM disk with udev and systemd, which
 * takes longer to start than all the rest. Ours has the modules for the disk, unpacked, in the order in which they are loaded.
 */
const makeKernelScript = `set -e
chmod 755 /usr/lib/shoal-guest/*
cd /tmp
kernel=$(apt-cache depends "linux-image-cloud-$(dpkg --print-architecture)" | sed -n "s/^ *Depends: \\(linux-image-[0-9][^ ]*\\)$/\\1/p" | head -n 1)
apt-get -q download "$kernel"
dpkg-deb -x linux-image-*.deb /
rm linux-image-*.deb
version=$(ls /usr/lib/modules)
depmod "$version"
mkdir -p ram/bin ram/proc ram/dev ram/root
cp /usr/bin/busybox ram/bin
cp /usr/lib/shoal-guest/ramdisk ram/init
for wanted in virtio_pci virtio_blk ext4; do modprobe --show-depends -S "$version" "$wanted"; done |
while read -r kind file rest; do
  [ "$kind" = insmod ] || continue
  name=$(basename "$file" | sed "s/[.]xz$//")
  [ ! -e "ram/$name" ] || continue
  case $file in *.xz) busybox unxz -c "$file" > "ram/$name" ;; *) cp "$file" "ram/$name" ;; esac
  echo "$name" >> ram/modules
done
(cd ram && find . | busybox cpio -o -H newc) > /boot/ramdisk
rm -r ram
mv /boot/vmlinuz-* /boot/kernel
`;

/** Returns whether a package with these Depends and Recommends fields needs Debian's Node.js or its shared library. */
export function needsDebianNode(relations: string): boolean {
  return /\b(nodejs|libnode\d+)\b/.test(relations);
}

/** Argv of the program that unpacks and sets up Debian in `root`; `files` is a folder with guestFiles. */
export function bootstrapCommand(
  root: string,
  files: string,
  withNode: boolean,
): readonly string[] {
  const included = withNode ? ["nodejs", ...packages] : packages;
  return [
    ...["mmdebstrap", "--variant=apt", `--include=${included.join(",")}`],
    ...leftOut.map((path) => `--dpkgopt=path-exclude=/usr/share/${path}`),
    '--customize-hook=mkdir -p "$1/usr/lib/shoal-guest"',
    ...Object.keys(guestFiles).map(
      (name) => `--customize-hook=copy-in ${files}/${name} /usr/lib/shoal-guest`,
    ),
    `--customize-hook=chroot "$1" sh -c '${makeKernelScript}'`,
    ...[debianSuite, root],
  ];
}
