/** The commands that build the base disk image of guests from Debian packages. */
import { guestInitScript, ramdiskScript } from "./guest-scripts.ts";

/** Describes how an image is built. Two images with the same recipe are interchangeable. */
export interface ImageRecipe {
  /** The prefix of the image's directory in the cache. */
  readonly name: string;
  /** Files that the setup script finds in /usr/lib/shoal-guest. */
  readonly files: Readonly<Record<string, string>>;
  /** Returns the command that installs the system in `root`. `filesDirectory` contains `files`. */
  command(root: string, filesDirectory: string): readonly string[];
}

/** The first Debian release whose nodejs package is new enough for the earlier releases that need it. */
export const debianSuite = "trixie";

const packages = [
  ...["iproute2", "nftables", "kmod", "busybox-static", "dropbear-bin", "openssh-sftp-server"],
  ...["ca-certificates", "mount", "procps", "restic", "rsync", "haproxy", "iputils-arping"],
  "libatomic1",
];
/** Paths below /usr/share that are excluded, because every file slows down building the image. */
const excludedPaths = ["doc/*", "man/*", "locale/*", "info/*", "lintian/*"];

/** The files that makeKernelScript expects in /usr/lib/shoal-guest, keyed by name. */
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
 * Runs inside the new system. It unpacks the kernel package instead of installing it, because
 * installation would add a RAM disk with udev and systemd, which boots much more slowly. The custom
 * RAM disk contains only the uncompressed disk modules, in load order.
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
    command: (root, filesDirectory) => mmdebstrapCommand(system, root, filesDirectory),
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
  filesDirectory: string,
): readonly string[] {
  return [
    ...["mmdebstrap", "--variant=apt", `--include=${system.packages.join(",")}`],
    ...excludedPaths.map((path) => `--dpkgopt=path-exclude=/usr/share/${path}`),
    '--customize-hook=mkdir -p "$1/usr/lib/shoal-guest"',
    ...Object.keys(system.files).map(
      (name) => `--customize-hook=copy-in ${filesDirectory}/${name} /usr/lib/shoal-guest`,
    ),
    `--customize-hook=chroot "$1" sh -c '${system.setupScript}'`,
    system.suite,
    root,
  ];
}
