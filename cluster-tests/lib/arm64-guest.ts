/** An emulated arm64 guest: Debian's kernel and a minimal root file system in RAM, without systemd. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { copyFile, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { findFreePort } from "../../src/io/testing/free-port.ts";
import { debianSuite } from "../../src/tools/machine/qemu/image-scripts.ts";
import { must, until } from "./command.ts";

/** The timeout for one step on a busy host. */
export const stepMs = 1_200_000;
/** The guest's port that is forwarded from the host for a service. */
export const publishedPort = 8080;
const apiPort = 2375;

const packages = [
  ...["base-files", "dash", "coreutils", "diffutils", "tar", "libc-bin", "dpkg", "perl-base"],
  ...["init-system-helpers", "libstdc++6", "libatomic1", "iproute2", "kmod", "busybox-static"],
  ...["socat", "restic", "rsync", "haproxy", "iputils-arping", "linux-image-cloud-arm64"],
];

/** The host cannot run arm64 maintainer scripts, so the packages are only extracted. This registers them for dpkg's dependency check. */
const registerPackages = `mkdir -p "$1/var/lib/dpkg/info" "$1/var/lib/dpkg/updates"
for deb in "$1"/var/cache/apt/archives/*.deb; do
  dpkg-deb --field "$deb" Package Version Architecture Provides
  printf 'Status: install ok installed\\nMaintainer: Debian\\nDescription: extracted\\n\\n'
  : > "$1/var/lib/dpkg/info/$(dpkg-deb --field "$deb" Package).list"
done > "$1/var/lib/dpkg/status"`;

/** PID 1. The first line mounts the root over itself, because pivot_root refuses to leave the kernel's initial file system. */
const initScript = `#!/bin/busybox sh
if [ "$1" != moved ]; then mkdir /new; mount --bind / /new; cd /new; mount --move . /; exec chroot . /init moved; fi
set -e
export PATH=/usr/sbin:/usr/bin HOME=/root
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t devtmpfs dev /dev
mount -t tmpfs tmpfs /run
echo root:x:0:0::/root:/bin/sh > /etc/passwd
echo root:x:0: > /etc/group
hostname arm64
/usr/sbin/modprobe -a virtio_pci virtio_net
ip link set lo up
ip link set eth0 up
ip address add 192.0.2.15/24 dev eth0
ip route add default via 192.0.2.2
/usr/bin/dpkg --install /shoal.deb
/etc/init.d/shoal start
tail -F /var/log/shoald.log &
socat -t 600 TCP-LISTEN:${apiPort},fork,reuseaddr UNIX-CONNECT:/var/run/docker.sock
`;

/** Extracts the guest's root file system. mmdebstrap has its own apt state, so the host gets no foreign architecture. */
export async function extractRoot(root: string): Promise<void> {
  const include = `--include=${packages.join(",")}`;
  const flags = ["--variant=extract", "--architectures=arm64", include];
  const hook = `--extract-hook=${registerPackages}`;
  await must("mmdebstrap", [...flags, hook, debianSuite, root], { timeoutMs: stepMs });
}

export class Arm64Guest {
  /**
   * The host's loopback ports that are forwarded to the guest's Engine API and to its
   * `publishedPort`.
   */
  readonly ports: { readonly api: number; readonly published: number };
  readonly #qemu: ChildProcess;
  #console = "";

  private constructor(kernel: string, initrd: string, ports: Arm64Guest["ports"]) {
    this.ports = ports;
    const network = [
      "user,model=virtio-net-pci,restrict=on,net=192.0.2.0/24",
      `hostfwd=tcp:127.0.0.1:${ports.api}-:${apiPort}`,
      `hostfwd=tcp:127.0.0.1:${ports.published}-:${publishedPort}`,
    ];
    this.#qemu = spawn("qemu-system-aarch64", [
      ...["-machine", "virt", "-cpu", "cortex-a72", "-m", "3072", "-nographic", "-no-reboot"],
      ...["-kernel", kernel, "-initrd", initrd, "-append", "quiet panic=-1"],
      ...["-nic", network.join(",")],
    ]);
    const record = (text: unknown) => {
      this.#console += String(text);
    };
    this.#qemu.on("error", record);
    this.#qemu.stdout?.on("data", record);
    this.#qemu.stderr?.on("data", record);
  }

  /** Boots a guest that installs `deb`. The initial RAM disk is written next to `root`. */
  static async boot(root: string, deb: string): Promise<Arm64Guest> {
    const [version = ""] = await readdir(join(root, "usr/lib/modules"));
    await must("depmod", ["--basedir", root, version], { timeoutMs: stepMs });
    await copyFile(deb, join(root, "shoal.deb"));
    await writeFile(join(root, "init"), initScript, { mode: 0o755 });
    const archive =
      'cd "$0" && find . | grep -vE "^./(boot|var/cache/apt|var/lib/apt|usr/share/(doc|man|locale))/" | busybox cpio -o -H newc > "$0.cpio"';
    await must("sh", ["-c", archive, root], { timeoutMs: stepMs });
    const ports = { api: await findFreePort(), published: await findFreePort() };
    return new Arm64Guest(join(root, `boot/vmlinuz-${version}`), `${root}.cpio`, ports);
  }

  /** The output of the serial console, which includes the daemon's log. */
  get console(): string {
    return this.#console;
  }

  /** Resolves when the Engine API responds. Rejects if the guest stops first. */
  async ready(): Promise<void> {
    const answers = async () => {
      if (this.#qemu.exitCode !== null) return true;
      const signal = AbortSignal.timeout(5_000);
      return (await fetch(`http://127.0.0.1:${this.ports.api}/_ping`, { signal })).ok || null;
    };
    await until("the guest's Engine API", answers, stepMs);
    if (this.#qemu.exitCode !== null) {
      throw new Error(`the guest stopped:\n${this.#console}`);
    }
  }

  async stop(): Promise<void> {
    if (this.#qemu.kill("SIGKILL")) await once(this.#qemu, "close");
  }
}
