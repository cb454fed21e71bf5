/**
 * A driver that builds machines from Linux namespaces. Each machine has its own network, mounts,
 * processes, hostname, IPC and cgroups, and shares the host's kernel and files.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, constants, existsSync, openSync, readFileSync } from "node:fs";
import { access, mkdir, rename, rm, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { shellQuote } from "../../../lib/shell-quote.ts";
import { getReachableAddress } from "../behind.ts";
import type { Driver, DriverFeatures, SpawnOptions } from "../driver.ts";
import { fakeClockEnvironment, findFakeTimeLibrary, setClockOffset } from "../faults/clock.ts";
import {
  apiReadyMs,
  bootTimeoutMs,
  concurrentStartsMax,
  initGraceMs,
  killWaitMs,
  netnsCpuThresholds,
  pollIntervalMs,
  stopGraceMs,
} from "../limits.ts";
import { logTail } from "../log-tail.ts";
import { pause, run, runOrThrow } from "../process.ts";
import type { MachineRecord, MachineState } from "../record.ts";
import { isNotFoundError, type MachineStore } from "../store.ts";
import {
  bootScript,
  handlesSigterm,
  type InitIdentity,
  isAlive,
  joinCgroupsScript,
  parseIdentity,
} from "./boot.ts";
import {
  cgroupCpuSeconds,
  createCgroup,
  isFrozen,
  killAll,
  limitMemory,
  membershipFiles,
  processesIn,
  removeCgroup,
  updateCpuWeights,
} from "./cgroups.ts";
import { netnsFaults } from "./faults.ts";
import {
  checkNetwork,
  createNetwork,
  disablePort,
  disconnectHost,
  hostInterface,
  machineNetnsName,
  netnsFile,
  portName,
  switchName,
  unpinNamespace,
} from "./network.ts";
import { connectMachine, disconnectMachine, setSegmentationOffload } from "./uplink.ts";

export interface NetnsPrograms {
  /**
   * The command line of PID 1, which is followed by `-- DAEMON…`. Normally `shoal-core init
   * --keep`.
   */
  readonly init: readonly string[];
  /** The command line of the daemon without its flags. Normally `bin/shoald`. */
  readonly daemon: readonly string[];
}

/** A log that is larger than this is rotated when the machine starts. */
const logBytesMax = 16 * 1024 * 1024;
/**
 * The parent cgroup of all machines. It has a child for each storage path, which has a child for
 * each machine.
 */
const machinesCgroup = "/shoal-machines";
const requiredTools = ["nsenter", "unshare", "ip", "mount", "umount", "hostname"];

export class NetnsDriver implements Driver {
  readonly name = "netns";
  readonly features: DriverFeatures = {
    power: true,
    exec: true,
    root: true,
    system: false,
    readyMs: apiReadyMs,
    startWork: netnsCpuThresholds,
    slow: false,
    concurrentStarts: concurrentStartsMax,
  };
  readonly faults: Driver["faults"] = netnsFaults({
    cgroup: (machine) => this.#cgroup(machine),
    file: (machine, name) => this.#file(machine, name),
    initPid: (machine) => this.#findRunningInit(machine)?.pid ?? null,
    daemonPid: (machine) => this.daemonPid(machine),
  });
  readonly #store: MachineStore;
  readonly #programs: NetnsPrograms;

  constructor(store: MachineStore, programs: NetnsPrograms) {
    this.#store = store;
    this.#programs = programs;
  }

  async preCreateCheck(machine: MachineRecord): Promise<void> {
    if (process.platform !== "linux") {
      throw failure(
        "failed-precondition",
        `the netns driver needs Linux, this is ${process.platform}`,
      );
    }
    if (process.geteuid?.() !== 0) {
      throw failure("failed-precondition", "the netns driver creates namespaces: run it as root");
    }
    this.#store.checkSocketPath(machine.name);
    checkNetwork(machine);
    // Each machine mounts over these directories, which would hide a storage path below them.
    for (const privateDirectory of ["/run", "/var/run", "/proc", "/dev/shm"]) {
      if (`${this.#store.path}/`.startsWith(`${privateDirectory}/`)) {
        throw failure(
          "failed-precondition",
          `storage path ${this.#store.path} is below ${privateDirectory}, which is private to each machine; choose another --storage-path`,
        );
      }
    }
    for (const tool of requiredTools) {
      const toolLookup = await run(["sh", "-c", `command -v ${tool}`]);
      if (toolLookup.code !== 0) {
        throw failure(
          "failed-precondition",
          `the netns driver needs the program ${tool}; install util-linux, iproute2, mount and hostname`,
        );
      }
    }
    if (machine.fakeClock) findFakeTimeLibrary();
    for (const [program] of [this.#programs.init, this.#programs.daemon]) {
      if (program?.startsWith("/") !== true) continue;
      try {
        await access(program, constants.X_OK);
      } catch (error) {
        throw failure(
          "failed-precondition",
          `the netns driver needs ${program}: ${errorMessage(error)}; build it with script/setup`,
          error,
        );
      }
    }
  }

  async create(machine: MachineRecord): Promise<void> {
    await mkdir(this.#file(machine, "run"), { recursive: true, mode: 0o711 });
    await mkdir(this.#file(machine, "data"), { recursive: true, mode: 0o710 });
    await this.#createDisk(machine);
    const clock = this.#file(machine, "clock");
    if (machine.fakeClock && !existsSync(clock)) await setClockOffset(clock, 0, false);
    await this.#store.withNetworkLock(() => createNetwork(this.#store.hash, machine));
  }

  async start(machine: MachineRecord): Promise<void> {
    if (this.#findRunningInit(machine) !== null) return;
    await this.#removeRuntimeState(machine);
    await this.create(machine);
    await this.#store.withNetworkLock(() => connectMachine(this.#store.hash, machine));
    createCgroup(`${this.#cgroup(machine)}/init`);
    createCgroup(`${this.#cgroup(machine)}/containers`);
    if (machine.size) limitMemory(this.#cgroup(machine), machine.size.memoryMb * 1024 * 1024);
    updateCpuWeights(machinesCgroup);
    await this.#boot(machine);
  }

  async stop(machine: MachineRecord): Promise<void> {
    const init = this.#findRunningInit(machine);
    if (init !== null) {
      // PID 1 ignores SIGTERM until it has set up its signal handling, so wait for that. It
      // forwards the signal to the daemon, and kills all other processes when the daemon has
      // exited.
      const isReady = await waitUntil(initGraceMs, async () => handlesSigterm(init));
      if (isReady) {
        signalInit(init, "SIGTERM");
        await waitUntil(stopGraceMs, async () => !isAlive(init));
      }
    }
    await this.kill(machine);
  }

  async kill(machine: MachineRecord): Promise<void> {
    const init = this.#findRunningInit(machine);
    if (init !== null) {
      // Disconnect the machine first. The shared kernel closes its sockets, which peers must not
      // see after a simulated power loss.
      await disablePort(switchName(this.#store.hash), portName(machine.index));
      signalInit(init, "SIGKILL");
      if (!(await waitUntil(killWaitMs, async () => !isAlive(init)))) {
        throw failure(
          "internal",
          `killing machine ${machine.name}: PID ${init.pid} is still running ${killWaitMs / 1000} s after SIGKILL; try again later`,
        );
      }
    }
    // The parents of PID 1 (unshare, nsenter) exit on their own after they have collected its exit
    // status.
    await waitUntil(initGraceMs, async () => processesIn(this.#cgroup(machine)).size === 0);
    await this.#removeRuntimeState(machine);
  }

  async remove(machine: MachineRecord): Promise<void> {
    await this.kill(machine);
    await rm(this.#file(machine, "data"), { recursive: true, force: true });
    await rm(this.#file(machine, "run"), { recursive: true, force: true });
    await rm(this.#file(machine, "disk.img"), { force: true });
  }

  async removeShared(): Promise<void> {
    await disconnectHost(hostInterface(this.#store.hash));
    await unpinNamespace(switchName(this.#store.hash));
  }

  async state(machine: MachineRecord): Promise<MachineState> {
    if (this.#findRunningInit(machine) === null) return "Stopped";
    return isFrozen(this.#cgroup(machine)) ? "Paused" : "Running";
  }

  async daemonPid(machine: MachineRecord): Promise<number | null> {
    const dataRoot = this.#file(machine, "data");
    for (const pid of processesIn(`${this.#cgroup(machine)}/init`)) {
      try {
        const namespacePid = /^NSpid:\t\d+\t(?:\d+\t)*(\d+)$/m.exec(
          readFileSync(`/proc/${pid}/status`, "utf8"),
        );
        const args = readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0");
        // Skip init, whose command line includes the daemon's arguments. It is PID 1 in the
        // machine.
        const isDaemonCandidate = namespacePid !== null && namespacePid[1] !== "1";
        if (isDaemonCandidate && args[args.indexOf("--data-root") + 1] === dataRoot) return pid;
      } catch (error) {
        const code = (error as NodeJS.ErrnoException).code ?? "";
        if (code !== "ENOENT" && code !== "ESRCH") throw error;
      }
    }
    return null;
  }

  async cpuSeconds(machine: MachineRecord): Promise<number> {
    return cgroupCpuSeconds(this.#cgroup(machine));
  }

  async startDaemon(machine: MachineRecord): Promise<void> {
    const line = [...this.#daemonCommand(machine)].map(shellQuote).join(" ");
    const log = shellQuote(this.#file(machine, "machine.log"));
    const child = this.spawn(
      machine,
      // Detach the daemon into its own session, so that the machine's PID 1 adopts it.
      ["sh", "-c", `setsid ${line} >> ${log} 2>&1 < /dev/null &`],
      { stdio: ["ignore", "ignore", "ignore"], tty: false, directory: "/" },
    );
    await new Promise<void>((resolve, reject) => {
      child.once("error", reject);
      child.once("exit", () => resolve());
    });
  }

  /**
   * The machine runs the host's executables, so upgrading only requires a restart of the daemon.
   */
  async upgrade(machine: MachineRecord): Promise<void> {
    this.#requireSameInstallation(machine);
    const pid = await this.daemonPid(machine);
    if (pid === null) return await this.startDaemon(machine);
    process.kill(pid, "SIGTERM");
    const hasExited = await waitUntil(stopGraceMs, async () => !existsSync(`/proc/${pid}`));
    if (!hasExited) {
      throw failure("internal", `upgrading machine ${machine.name}: its shoald did not exit`);
    }
  }

  /**
   * Throws if the machine runs the daemon of another installation, which a restart would not
   * replace.
   */
  #requireSameInstallation(machine: MachineRecord): void {
    const init = this.#findRunningInit(machine);
    if (init === null) return;
    const args = readFileSync(`/proc/${init.pid}/cmdline`, "utf8").split("\0");
    const program = args[args.indexOf("--") + 1];
    const [expected] = this.#programs.daemon;
    if (program === expected) return;
    throw failure(
      "failed-precondition",
      `machine ${machine.name} runs ${program}, not ${expected}: install this Shoal there, or restart the machine, which stops its containers`,
    );
  }

  port(machine: MachineRecord): string {
    return portName(machine.index);
  }

  async setSegmentationOffload(machine: MachineRecord, isEnabled: boolean): Promise<void> {
    if (this.#findRunningInit(machine) === null) return;
    await setSegmentationOffload(this.#store.hash, machine, isEnabled);
  }

  address(machine: MachineRecord): string {
    return getReachableAddress(machine);
  }

  url(machine: MachineRecord): string {
    return `unix://${this.#store.socket(machine.name)}`;
  }

  async logTail(machine: MachineRecord): Promise<string> {
    return logTail(this.#file(machine, "machine.log"));
  }

  spawn(machine: MachineRecord, argv: readonly string[], options: SpawnOptions): ChildProcess {
    const init = this.#findRunningInit(machine);
    if (init === null) {
      throw failure(
        "failed-precondition",
        `machine ${machine.name} is not running; start it with "shoal machine start ${machine.name}"`,
      );
    }
    // A process in another PID namespace cannot control the caller's terminal, so script(1)
    // allocates a new one.
    const program = options.tty
      ? ["script", "--quiet", "--return", "--command", argv.map(shellQuote).join(" "), "/dev/null"]
      : argv;
    const target = String(init.pid);
    const nsenter = ["nsenter", "--target", target, "--mount", "--uts", "--ipc", "--net", "--pid"];
    const environment = [...this.#environment(machine), `TERM=${process.env["TERM"] ?? "dumb"}`];
    return this.#spawnInCgroup(
      machine,
      [
        ...nsenter,
        "--",
        "env",
        "-i",
        `--chdir=${options.directory ?? "/root"}`,
        ...environment,
        `DOCKER_HOST=${this.url(machine)}`,
        ...program,
      ],
      { stdio: options.stdio },
    );
  }

  /** Creates the machine's disk image, unless it exists or the machine has no disk. */
  async #createDisk(machine: MachineRecord): Promise<void> {
    const disk = this.#file(machine, "disk.img");
    if (!machine.diskMb || existsSync(disk)) return;
    const size = `${machine.diskMb}M`;
    // The file is sparse, and no blocks are reserved for root.
    await runOrThrow(`creating the disk of ${machine.name}`, [
      ...["mkfs.ext4", "-q", "-F", "-m", "0", `${disk}.new`, size],
    ]);
    await rename(`${disk}.new`, disk);
  }

  async #boot(machine: MachineRecord): Promise<void> {
    const identity = this.#file(machine, "init.identity");
    const logFile = this.#file(machine, "machine.log");
    await rm(identity, { force: true });
    await this.#rotateLog(logFile);
    const log = openSync(logFile, "a", 0o600);
    let child: ChildProcess;
    try {
      child = this.#spawnInCgroup(
        machine,
        [
          ...["nsenter", `--net=${netnsFile(this.#netns(machine))}`, "--"],
          ...["unshare", "--mount", "--propagation", "private", "--uts", "--ipc", "--pid"],
          ...["--fork", "--", "sh", "-c", bootScript, "shoal-machine"],
          machine.name,
          identity,
          this.#file(machine, "run"),
          this.#file(machine, "data"),
          machine.diskMb ? this.#file(machine, "disk.img") : "",
          ...["env", "-i", ...this.#environment(machine)],
          ...this.#programs.init,
          "--",
          ...this.#daemonCommand(machine),
        ],
        { stdio: ["ignore", log, log], detached: true },
      );
    } finally {
      closeSync(log);
    }
    let exitDescription: string | null = null;
    child.once("exit", (code, killSignal) => {
      exitDescription =
        killSignal === null ? `exited with code ${code}` : `was killed by ${killSignal}`;
    });
    child.once("error", (error) => {
      exitDescription = error.message;
    });
    const hasBooted = await waitUntil(
      bootTimeoutMs,
      async () => exitDescription !== null || this.#findRunningInit(machine) !== null,
    );
    child.unref();
    if (exitDescription !== null || !hasBooted) {
      const reason =
        exitDescription ?? `did not write its identity file within ${bootTimeoutMs / 1000} s`;
      throw failure(
        "internal",
        `starting machine ${machine.name}: its first process ${reason}: ${await this.logTail(machine)}`,
      );
    }
  }

  #spawnInCgroup(
    machine: MachineRecord,
    argv: readonly string[],
    options: { readonly stdio: SpawnOptions["stdio"]; readonly detached?: boolean },
  ): ChildProcess {
    const files = membershipFiles(`${this.#cgroup(machine)}/init`);
    return spawn("sh", ["-c", joinCgroupsScript, "sh", ...files, "--", ...argv], {
      stdio: options.stdio,
      detached: options.detached === true,
      cwd: "/",
    });
  }

  /** Removes the resources that exist only while a machine is running. Missing ones are ignored. */
  async #removeRuntimeState(machine: MachineRecord): Promise<void> {
    await killAll(this.#cgroup(machine));
    await removeCgroup(this.#cgroup(machine));
    updateCpuWeights(machinesCgroup);
    await this.#store.withNetworkLock(() => disconnectMachine(this.#store.hash, machine));
    await rm(this.#file(machine, "init.identity"), { force: true });
    await rm(this.#store.socket(machine.name), { force: true });
    await rm(this.#file(machine, "run"), { recursive: true, force: true });
  }

  #findRunningInit(machine: MachineRecord): InitIdentity | null {
    let text: string;
    try {
      text = readFileSync(this.#file(machine, "init.identity"), "utf8");
    } catch (error) {
      if (isNotFoundError(error)) return null;
      throw error;
    }
    const identity = parseIdentity(text);
    return identity !== null && isAlive(identity) ? identity : null;
  }

  #daemonCommand(machine: MachineRecord): string[] {
    return [
      ...this.#programs.daemon,
      ...["--data-root", this.#file(machine, "data")],
      ...["--exec-root", "/run/shoal"],
      ...["-H", this.url(machine)],
      ...["--cgroup-parent", `${this.#cgroup(machine)}/containers`],
      ...machine.daemonArguments,
    ];
  }

  #environment(machine: MachineRecord): string[] {
    const inheritedVariables = Object.entries(process.env).filter(([name]) =>
      name.startsWith("SHOAL_"),
    );
    const path =
      process.env["PATH"] ?? "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    return [
      `PATH=${path}:${dirname(process.execPath)}`,
      "HOME=/root",
      `LANG=${process.env["LANG"] ?? "C.UTF-8"}`,
      `HOSTNAME=${machine.name}`,
      ...inheritedVariables.map(([name, value]) => `${name}=${value ?? ""}`),
      `SHOAL_MACHINE=${machine.name}`,
      ...(machine.fakeClock ? fakeClockEnvironment(this.#file(machine, "clock")) : []),
      ...machine.daemonEnvironment,
    ];
  }

  async #rotateLog(file: string): Promise<void> {
    try {
      if ((await stat(file)).size > logBytesMax) await rename(file, `${file}.1`);
    } catch (error) {
      if (!isNotFoundError(error)) throw error;
    }
  }

  #file(machine: MachineRecord, name: string): string {
    return join(this.#store.directory(machine.name), name);
  }
  #netns(machine: MachineRecord): string {
    return machineNetnsName(this.#store.hash, machine.index);
  }
  #cgroup(machine: MachineRecord): string {
    return `${machinesCgroup}/${this.#store.hash}/${machine.name}`;
  }
}

function signalInit(init: InitIdentity, name: NodeJS.Signals): void {
  if (!isAlive(init)) return;
  try {
    process.kill(init.pid, name);
  } catch (error) {
    // ESRCH means that the process exited after the check.
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
}

/** Polls until `done` returns true. Returns false if that does not happen within `ms`. */
async function waitUntil(ms: number, done: () => Promise<boolean>): Promise<boolean> {
  const deadline = Date.now() + ms;
  for (;;) {
    if (await done()) return true;
    if (Date.now() > deadline) return false;
    await pause(pollIntervalMs);
  }
}
