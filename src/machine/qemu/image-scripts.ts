/** Commands that make the disk of all guests out of Debian's packages. */
import { guestInitScript, ramdiskScript } from "./guest-scripts.ts";

/** Describes how an image is built. Two images with the same recipe are interchangeable. */
export interface ImageRecipe {
  /** The prefix of the image's directory in the cache. */
  readonly name: string;
  /** Files that the setup script finds in /usr/lib/shoal-guest. */
  readonly files: Readonly<Record<string, string>>;
  /** Returns the command that installs the system in `root`. `folder` contains the files. */
  command(root: string, folder: string): readonly string[];
}

/** Of Debian; the first one whose nodejs package is new enough for shoald. */
export const debianSuite = "trixie";

const packages = [
  ...["iproute2", "nftables", "kmod", "busybox-static", "dropbear-bin", "openssh-sftp-server"],
  ...["ca-certificates", "mount", "procps"],
];
/** Documentation below /usr/share that a guest does without: each file costs time when the disk is made. */
const leftOut = ["doc/*", "man/*", "locale/*", "info/*", "lintian/*"];

/** Files that makeKernelScript finds in the new system, by their names below /usr/lib/shoal-guest. */
const guestFiles: Readonly<Record<string, string>> = {
  init: guestInitScript,
  ramdisk: ramdiskScript,
};

/** Builds /boot/ramdisk for the kernel `$version`, using the current directory as scratch space. */
export const ramdiskBuildScript = `mkdir -p ram/bin ram/proc ram/dev ram/root
cp /bin/busybox ram/bin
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
rm -r ram`;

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
${ramdiskBuildScript}
mv /boot/vmlinuz-* /boot/kernel
`;

/** Returns whether a package with these Depends and Recommends fields needs Debian's Node.js or its shared library. */
export function needsDebianNode(relations: string): boolean {
  return /\b(nodejs|libnode\d+)\b/.test(relations);
}

/** Returns the recipe of the default image, which has no init system and boots quickly. */
export function minimalRecipe(withNode: boolean): ImageRecipe {
  const system = {
    suite: debianSuite,
    packages: withNode ? ["nodejs", ...packages] : packages,
    files: guestFiles,
    setupScript: makeKernelScript,
  };
  return {
    name: "debian",
    files: guestFiles,
    command: (root, folder) => mmdebstrapCommand(system, root, folder),
  };
}

/** Returns the command that installs Debian in `root` and runs the setup script there. The script must not contain single quotes. */
export function mmdebstrapCommand(
  system: {
    readonly suite: string;
    readonly packages: readonly string[];
    readonly files: ImageRecipe["files"];
    readonly setupScript: string;
  },
  root: string,
  folder: string,
): readonly string[] {
  return [
    ...["mmdebstrap", "--variant=apt", `--include=${system.packages.join(",")}`],
    ...leftOut.map((path) => `--dpkgopt=path-exclude=/usr/share/${path}`),
    '--customize-hook=mkdir -p "$1/usr/lib/shoal-guest"',
    ...Object.keys(system.files).map(
      (name) => `--customize-hook=copy-in ${folder}/${name} /usr/lib/shoal-guest`,
    ),
    `--customize-hook=chroot "$1" sh -c '${system.setupScript}'`,
    system.suite,
    root,
  ];
}
