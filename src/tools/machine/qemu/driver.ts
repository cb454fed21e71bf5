/**
 * A driver that runs machines in QEMU. Each has its own kernel, disk and address, and connects to
 * the same switch as netns machines.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { accessSync, constants, existsSync, readFileSync } from "node:fs";
import { chmod, copyFile, mkdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { failure } from "../../../lib/errors.ts";
import { joinAddress } from "../../../lib/host-port.ts";
import { getReachableAddress } from "../behind.ts";
import type { Driver, DriverDependencies, DriverFeatures, SpawnOptions } from "../driver.ts";
import { fillDiskScript, freeDiskScript } from "../faults/full-disk.ts";
import {
  acceleratorProbeTimeoutMs,
  guestCpuThresholds,
  guestIdleMs,
  guestStopMs,
  killWaitMs,
  pollIntervalMs,
  stockStopMs,
} from "../limits.ts";
import { logTail } from "../log-tail.ts";
import { type InitIdentity, isAlive, parseIdentity, processCpuSeconds } from "../netns/boot.ts";
import {
  checkNetwork,
  createNetwork,
  disablePort,
  disconnectHost,
  hostInterface,
  machineMac,
  netnsFile,
  portName,
  switchName,
  unpinNamespace,
} from "../netns/network.ts";
import { connectGuest, disconnectMachine, getInterfaceCommands } from "../netns/uplink.ts";
import { pause, run, runOrThrow } from "../process.ts";
import { isProvisioned, type MachineRecord, type MachineState } from "../record.ts";
import { defaultApiPort, hostDirectory, writeHostFiles } from "../remote/host-files.ts";
import { copyTree, installShoal, runOnHost, startShoal } from "../remote/install.ts";
import { ensureKey, knownHostsLine, type SshTarget, sshCommand } from "../remote/ssh-command.ts";
import { isNotFoundError, type MachineStore } from "../store.ts";
import { runQmpCommand } from "./control.ts";
import { type Accelerator, guestCommand, probeCommand } from "./guest-command.ts";
import { guestStartScript } from "./guest-scripts.ts";
import { ensureImage, type GuestImage, getImagePaths, recipeForPackage } from "./image.ts";
import { firstBootFiles, type GuestKeys, waitUntilBooted, writeArchive } from "./stock-guest.ts";
import { stockRecipe, usesSelinux } from "./stock-image.ts";

const packagesByTool: Readonly<Record<string, string>> = {
  "qemu-system-x86_64": "qemu-system-x86",
  "qemu-img": "qemu-utils",
  "dpkg-deb": "dpkg",
  ip: "iproute2",
  nsenter: "util-linux",
  openssl: "openssl",
  "ssh-keygen": "openssh-client",
  ssh: "openssh-client",
  tar: "tar",
};
const defaultMemoryMb = 512;

const diskDirectory = "/var/lib/shoal-machine";

export class QemuDriver implements Driver {
  readonly name = "qemu";
  readonly features: DriverFeatures = {
    power: true,
    exec: true,
    root: true,
    system: true,
    readyMs: guestIdleMs,
    startWork: guestCpuThresholds,
    slow: true,
    // Starting more machines than there are CPUs would only slow each one down.
    concurrentStarts: availableParallelism(),
  };
  readonly faults: Driver["faults"] = {
    freeze: {
      inject: async (machine) =>
        void (await runQmpCommand(this.#file(machine, "qemu.sock"), "stop")),
      heal: async (machine) => {
        if (this.#findRunningQemu(machine) === null) return;
        await runQmpCommand(this.#file(machine, "qemu.sock"), "cont");
      },
    },
    "full-disk": {
      inject: async (machine) =>
        await this.#runScript(
          machine,
          "filling its disk",
          `cd ${diskDirectory}; ${fillDiskScript}`,
        ),
      heal: async (machine) =>
        await this.#runScript(
          machine,
          "freeing its disk",
          `cd ${diskDirectory} && ${freeDiskScript}`,
        ),
    },
    clock: {
      inject: async (machine, fault) => await this.#setClock(machine, fault.seconds),
      heal: async (machine) => await this.#setClock(machine, 0),
    },
  };
  readonly #store: MachineStore;
  readonly #dependencies: DriverDependencies;

  constructor(store: MachineStore, dependencies: DriverDependencies) {
    this.#store = store;
    this.#dependencies = dependencies;
  }

  async preCreateCheck(machine: MachineRecord): Promise<void> {
    if (process.platform !== "linux" || process.arch !== "x64") {
      const platform = `${process.platform} on ${process.arch}`;
      throw failure(
        "failed-precondition",
        `the qemu driver needs Linux on x64, this is ${platform}`,
      );
    }
    if (process.geteuid?.() !== 0) {
      throw failure("failed-precondition", "the qemu driver creates a network: run it as root");
    }
    this.#store.checkSocketPath(machine.name);
    checkNetwork(machine);
    const missingPackages: string[] = [];
    for (const [tool, packageName] of Object.entries(packagesByTool)) {
      if ((await run(["sh", "-c", `command -v ${tool}`])).code !== 0)
        missingPackages.push(packageName);
    }
    if (missingPackages.length > 0) {
      const packages = [...new Set(missingPackages)].join(" ");
      throw failure(
        "failed-precondition",
        `the qemu driver needs more programs; install ${packages}`,
      );
    }
  }

  async create(machine: MachineRecord): Promise<void> {
    await this.#connectHost(machine);
    const disk = this.#file(machine, "disk.qcow2");
    if (existsSync(disk)) return;
    // The disk is created last, so its existence shows that creation is complete.
    const image = await this.#prepareImage(machine);
    const accelerator = await this.#chooseAccelerator(image);
    await writeFile(this.#file(machine, "accelerator"), accelerator);
    await runOrThrow(`creating the disk of ${machine.name}`, [
      ...["qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", image.disk, `${disk}.new`],
    ]);
    await rename(`${disk}.new`, disk);
  }

  /** Builds the machine's image unless it is cached. For the default image, this also unpacks Shoal's package. */
  async #prepareImage(machine: MachineRecord): Promise<GuestImage> {
    const cache = join(this.#store.path, "cache");
    if (machine.stock) {
      // Report a missing package before spending time on building and booting the image.
      if (machine.stock.provision) await this.#dependencies.packageFile();
      return await ensureImage(cache, stockRecipe(machine.stock.system), this.#dependencies.say);
    }
    const packageFile = await this.#dependencies.packageFile();
    const image = await ensureImage(
      cache,
      await recipeForPackage(packageFile),
      this.#dependencies.say,
    );
    await runOrThrow(`unpacking Shoal's package for ${machine.name}`, [
      // Drop ./lib, which holds only systemd units and would replace the guest's /lib symlink.
      ...["sh", "-c", 'dpkg-deb --fsys-tarfile "$1" > "$2" && tar --delete -f "$2" ./lib', "sh"],
      packageFile,
      this.#file(machine, "shoal.tar"),
    ]);
    return image;
  }

  /**
   * For a stock guest, this also waits for the boot to finish and installs Shoal on the first
   * start.
   */
  async start(machine: MachineRecord): Promise<void> {
    const wasRunning = this.#findRunningQemu(machine) !== null;
    if (!wasRunning) await this.#launch(machine);
    if (!machine.stock) return;
    const failedUnits = await waitUntilBooted(machine.name, this.ssh(machine), {
      isRunning: () => this.#findRunningQemu(machine) !== null,
      logTail: () => this.logTail(machine),
    });
    if (!wasRunning && failedUnits.length > 0) {
      this.#dependencies.say(
        `(${machine.name}) These systemd units failed: ${failedUnits.join(", ")}`,
      );
    }
    if (isProvisioned(machine) && !existsSync(this.#file(machine, "installed"))) {
      await this.upgrade(machine);
    }
  }

  async #launch(machine: MachineRecord): Promise<void> {
    await this.create(machine);
    await this.#writeMachineArchive(machine);
    const uplink = await this.#store.withNetworkLock(() => connectGuest(this.#store.hash, machine));
    const image = getImagePaths(await this.#imageDirectory(machine));
    const pidFile = this.#file(machine, "qemu.pid");
    await rm(pidFile, { force: true });
    const accelerator = (await readFile(this.#file(machine, "accelerator"), "utf8")) as Accelerator;
    const command = guestCommand({
      name: machine.name,
      accelerator,
      cpuCount: machine.size?.processors ?? 1,
      memoryMb: machine.size?.memoryMb ?? defaultMemoryMb,
      kernel: image.kernel,
      ramdisk: image.ramdisk,
      disks: [
        this.#file(machine, "disk.qcow2"),
        this.#file(machine, "own.tar"),
        ...(machine.stock ? [] : [this.#file(machine, "shoal.tar")]),
      ],
      isStock: Boolean(machine.stock),
      hasSelinux: machine.stock ? usesSelinux(machine.stock.system) : false,
      port: uplink.device,
      mac: machineMac(this.#store.hash, machine.index),
      consoleLog: this.#file(machine, "machine.log"),
      qmpSocket: this.#file(machine, "qemu.sock"),
      pidFile,
    });
    await runOrThrow(`starting ${machine.name}`, [
      ...["nsenter", `--net=${netnsFile(uplink.netns)}`, "--", ...command],
    ]);
    const pid = (await readFile(pidFile, "utf8")).trim();
    const bootId = await readFile("/proc/sys/kernel/random/boot_id", "utf8");
    await writeFile(
      this.#file(machine, "init.identity"),
      bootId + readFileSync(`/proc/${pid}/stat`),
    );
  }

  async stop(machine: MachineRecord): Promise<void> {
    const guest = this.#findRunningQemu(machine);
    if (guest !== null) {
      const powerOff = machine.stock
        ? ["systemctl", "--no-block", "poweroff"]
        : ["kill", "-TERM", "1"];
      const child = this.spawn(machine, powerOff, { stdio: "ignore", tty: false });
      const exited = new Promise<number>((resolve) => {
        child.once("error", () => resolve(1));
        child.once("close", (code) => resolve(code ?? 1));
      });
      // If the shutdown request fails, power the guest off immediately.
      if ((await exited) === 0) await waitForExit(guest, machine.stock ? stockStopMs : guestStopMs);
    }
    await this.kill(machine);
  }

  async kill(machine: MachineRecord): Promise<void> {
    const guest = this.#findRunningQemu(machine);
    if (guest !== null) {
      await disablePort(switchName(this.#store.hash), portName(machine.index));
      process.kill(guest.pid, "SIGKILL");
      if (!(await waitForExit(guest, killWaitMs))) {
        const elapsedText = `${killWaitMs / 1000} s after SIGKILL`;
        throw failure(
          "internal",
          `killing machine ${machine.name}: QEMU is still running ${elapsedText}`,
        );
      }
    }
    await this.#store.withNetworkLock(() => disconnectMachine(this.#store.hash, machine));
    for (const file of ["init.identity", "qemu.pid", "qemu.sock"]) {
      await rm(this.#file(machine, file), { force: true });
    }
  }

  async remove(machine: MachineRecord): Promise<void> {
    await this.kill(machine);
    for (const file of ["disk.qcow2", "shoal.tar", "own.tar", "installed"]) {
      await rm(this.#file(machine, file), { force: true });
    }
  }

  async removeShared(): Promise<void> {
    await disconnectHost(hostInterface(this.#store.hash));
    await unpinNamespace(switchName(this.#store.hash));
  }

  async state(machine: MachineRecord): Promise<MachineState> {
    if (this.#findRunningQemu(machine) === null) return "Stopped";
    const { status } = await runQmpCommand(this.#file(machine, "qemu.sock"), "query-status");
    return status === "paused" ? "Paused" : "Running";
  }

  async daemonPid(machine: MachineRecord): Promise<number | null> {
    return this.#findRunningQemu(machine)?.pid ?? null;
  }

  async cpuSeconds(machine: MachineRecord): Promise<number> {
    const guest = this.#findRunningQemu(machine);
    return guest === null ? 0 : processCpuSeconds(guest);
  }

  async startDaemon(machine: MachineRecord): Promise<void> {
    await startShoal(this.ssh(machine));
  }

  async upgrade(machine: MachineRecord): Promise<void> {
    const root = await this.#stageMachineFiles(machine);
    await installShoal(this.ssh(machine), root, await this.#dependencies.packageFile());
    await rm(root, { recursive: true, force: true });
    await writeFile(this.#file(machine, "installed"), "");
  }

  port(machine: MachineRecord): string {
    return portName(machine.index);
  }
  address(machine: MachineRecord): string {
    return getReachableAddress(machine);
  }
  url(machine: MachineRecord): string {
    return `tcp://${joinAddress(this.address(machine), defaultApiPort)}`;
  }
  async logTail(machine: MachineRecord): Promise<string> {
    return logTail(this.#file(machine, "machine.log"));
  }

  spawn(machine: MachineRecord, argv: readonly string[], options: SpawnOptions): ChildProcess {
    if (this.#findRunningQemu(machine) === null) {
      throw failure(
        "failed-precondition",
        `machine ${machine.name} is not running; start it with "shoal machine start ${machine.name}"`,
      );
    }
    const { directory } = options;
    const command = directory === undefined ? argv : ["env", `--chdir=${directory}`, ...argv];
    const [program = "", ...args] = sshCommand(this.ssh(machine), command, options.tty);
    return spawn(program, args, { stdio: options.stdio });
  }

  async renewCertificates(machine: MachineRecord): Promise<void> {
    const root = await this.#stageMachineFiles(machine);
    await copyTree(this.ssh(machine), root);
    await rm(root, { recursive: true, force: true });
    await startShoal(this.ssh(machine));
  }

  /**
   * Writes the archive that the guest unpacks on each boot, so that new certificates and settings
   * take effect.
   */
  async #writeMachineArchive(machine: MachineRecord): Promise<void> {
    if (machine.stock) {
      const files = firstBootFiles(machine, await this.#ensureKeys(machine));
      return await writeArchive(this.#file(machine, "own.tar"), files);
    }
    const root = await this.#stageMachineFiles(machine);
    await runOrThrow(`writing the settings of ${machine.name}`, [
      ...["tar", "-C", root, "--owner=0", "--group=0", "-cf", this.#file(machine, "own.tar"), "."],
    ]);
    await chmod(this.#file(machine, "own.tar"), 0o600);
    await rm(root, { recursive: true, force: true });
  }

  /**
   * Stages the machine-specific files in a directory that mirrors the guest's root, and returns its
   * path.
   */
  async #stageMachineFiles(machine: MachineRecord): Promise<string> {
    const root = this.#file(machine, "own");
    await rm(root, { recursive: true, force: true });
    // The guest's root directory gets the mode of this directory.
    await mkdir(root, { mode: 0o755 });
    await writeHostFiles(root, this.#store.certificates, machine, {
      names: [machine.name, "localhost"],
      addresses: [this.address(machine), "127.0.0.1"],
    });
    if (machine.stock) return root;
    const { authorizedKey } = await this.#ensureKeys(machine);
    await mkdir(join(root, "root/.ssh"), { recursive: true, mode: 0o700 });
    await writeFile(join(root, "root/.ssh/authorized_keys"), authorizedKey, { mode: 0o600 });
    await writeFile(join(root, hostDirectory, "settings"), `NAME=${machine.name}\n`);
    const network = `${getInterfaceCommands(machine).join("\n")}\n`;
    await writeFile(join(root, hostDirectory, "network"), network);
    await writeFile(join(root, hostDirectory, "start"), guestStartScript);
    await copyFile(this.#file(machine, "host_key"), join(root, hostDirectory, "host-key.pem"));
    return root;
  }

  /** Creates the SSH keys of the user and the guest unless they exist. */
  async #ensureKeys(machine: MachineRecord): Promise<GuestKeys> {
    const authorizedKey = await ensureKey(this.#file(machine, "id_ed25519"), "shoal-machine");
    const hostPublicKey = await ensureKey(this.#file(machine, "host_key"), machine.name);
    const knownHost = knownHostsLine(this.address(machine), 22, hostPublicKey);
    await writeFile(this.#file(machine, "known_hosts"), knownHost);
    const hostKey = await readFile(this.#file(machine, "host_key"), "utf8");
    return { authorizedKey, hostKey, hostPublicKey };
  }

  async #connectHost(machine: MachineRecord): Promise<void> {
    const { hash } = this.#store;
    await this.#store.withNetworkLock(() => createNetwork(hash, machine));
    if ((await run(["ip", "link", "show", "dev", hostInterface(hash)])).code === 0) return;
    throw failure(
      "conflict",
      `this host has no route to machine ${machine.name}: another interface or route uses ${machine.gateway}/${machine.prefixLength}; choose another --subnet with another --storage-path`,
    );
  }

  async #chooseAccelerator(image: GuestImage): Promise<Accelerator> {
    let reason = "there is no /dev/kvm";
    try {
      accessSync("/dev/kvm", constants.R_OK | constants.W_OK);
      if (await canBootKernel("kvm", image)) return "kvm";
      reason = "/dev/kvm exists, but a test kernel did not boot in time";
    } catch {
      // /dev/kvm is missing or not accessible.
    }
    this.#dependencies.say(`The machine's CPU is emulated, which is many times slower: ${reason}.`);
    return "tcg";
  }

  /** Returns the directory of the image that backs the machine's disk. */
  async #imageDirectory(machine: MachineRecord): Promise<string> {
    const info = await runOrThrow(`reading the disk of ${machine.name}`, [
      ...["qemu-img", "info", "--output=json", this.#file(machine, "disk.qcow2")],
    ]);
    const file = (JSON.parse(info) as { "backing-filename"?: string })["backing-filename"];
    return join(file ?? "", "..");
  }

  /** Sets the guest's clock to the host's time plus `seconds`. */
  async #setClock(machine: MachineRecord, seconds: number): Promise<void> {
    const time = Math.round(Date.now() / 1000) + seconds;
    await this.#runScript(machine, "setting its clock", `date -s @${time}`);
  }

  async #runScript(machine: MachineRecord, operation: string, script: string): Promise<void> {
    if (this.#findRunningQemu(machine) === null) return;
    await runOnHost(this.ssh(machine), operation, ["sh", "-c", script]);
  }

  ssh(machine: MachineRecord): SshTarget {
    return {
      address: this.address(machine),
      port: 22,
      user: "root",
      keyFile: this.#file(machine, "id_ed25519"),
      knownHosts: this.#file(machine, "known_hosts"),
    };
  }

  #findRunningQemu(machine: MachineRecord): InitIdentity | null {
    try {
      const text = readFileSync(this.#file(machine, "init.identity"), "utf8");
      const identity = parseIdentity(text);
      return identity !== null && isAlive(identity) ? identity : null;
    } catch (error) {
      if (isNotFoundError(error)) return null;
      throw error;
    }
  }

  #file(machine: MachineRecord, name: string): string {
    return join(this.#store.directory(machine.name), name);
  }
}

/** Returns whether a kernel boots and powers off within `waitMs` using this accelerator. */
export async function canBootKernel(
  accelerator: Accelerator,
  image: { readonly kernel: string; readonly ramdisk: string },
  waitMs: number = acceleratorProbeTimeoutMs,
): Promise<boolean> {
  const probe = probeCommand(accelerator, image.kernel, image.ramdisk);
  const result = await run(["timeout", "--signal=KILL", String(waitMs / 1000), ...probe]);
  return result.code === 0;
}

async function waitForExit(guest: InitIdentity, ms: number): Promise<boolean> {
  const deadline = Date.now() + ms;
  while (isAlive(guest)) {
    if (Date.now() > deadline) return false;
    await pause(pollIntervalMs);
  }
  return true;
}
