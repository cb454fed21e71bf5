/** Machines out of Linux namespaces: each has its own network, mounts, processes, host name, IPC and cgroups, and the box's kernel and files. */
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, constants, existsSync, openSync, readFileSync } from "node:fs";
import { access, mkdir, rename, rm, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { errorMessage, failure } from "../../lib/errors.ts";
import { parseAddress } from "../address-pool.ts";
import type { Driver, DriverFeatures, SpawnOptions } from "../driver.ts";
import { endFailingSyncs, failSyncs } from "../faults/failing-sync.ts";
import { fillDiskScript, freeDiskScript } from "../faults/full-disk.ts";
import {
  apiReadyMs,
  bootMs,
  concurrentStartsMax,
  initGraceMs,
  killWaitMs,
  netnsWork,
  pollMs,
  stopGraceMs,
} from "../limits.ts";
import { logTail } from "../log-tail.ts";
import { exitCode, must, pause, run } from "../process.ts";
import type { MachineRecord, MachineState } from "../record.ts";
import { shellQuote } from "../shell-quote.ts";
import { isMissing, type MachineStore } from "../store.ts";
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
  freezeCgroup,
  isFrozen,
  killAll,
  membershipFiles,
  processesIn,
  removeCgroup,
  updateCpuWeights,
} from "./cgroups.ts";
import {
  boxInterface,
  cutPort,
  linkBox,
  machineMac,
  machineNetnsName,
  makeSwitch,
  netnsFile,
  plugIn,
  portName,
  switchName,
  unlinkBox,
  unpin,
  unplug,
} from "./network.ts";

export interface NetnsPrograms {
  /** Argv of pid 1, before `-- DAEMON…`: normally `shoal-core init --keep`. */
  readonly init: readonly string[];
  /** Argv of the daemon, before its flags: normally `bin/shoald`. */
  readonly daemon: readonly string[];
}

/** A log is put aside at the machine's start when it has more than this. */
const logBytesMax = 16 * 1024 * 1024;
/** Holds a group for each storage path, and that one for each of its machines. */
const machinesCgroup = "/shoal-machines";
const neededTools = ["nsenter", "unshare", "ip", "mount", "umount", "hostname"];

export class NetnsDriver implements Driver {
  readonly name = "netns";
  readonly features: DriverFeatures = {
    power: true,
    exec: true,
    root: true,
    system: false,
    readyMs: apiReadyMs,
    startWork: netnsWork,
    slow: false,
    startsAtOnce: concurrentStartsMax,
  };
  readonly faults: Driver["faults"] = {
    freeze: {
      make: async (machine) => freezeCgroup(this.#cgroup(machine), true),
      heal: async (machine) => {
        if (isFrozen(this.#cgroup(machine))) freezeCgroup(this.#cgroup(machine), false);
      },
    },
    "full-disk": {
      make: async (machine) => {
        if (!machine.diskMb) {
          throw failure(
            "failed-precondition",
            `machine ${machine.name} has no disk of its own to fill: make it with --disk SIZE`,
          );
        }
        await this.#inData(machine, "filling its disk", fillDiskScript);
      },
      heal: async (machine) => {
        if (this.#running(machine) === null) return;
        await this.#inData(machine, "freeing its disk", freeDiskScript);
      },
    },
    "failing-sync": {
      make: async (machine) =>
        await failSyncs(this.#file(machine, "failing-sync.pid"), await this.daemonPid(machine)),
      heal: async (machine) => await endFailingSyncs(this.#file(machine, "failing-sync.pid")),
    },
  };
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
      throw failure("failed-precondition", "the netns driver makes namespaces: run it as root");
    }
    this.#store.checkSocketPath(machine.name);
    // Each of these is covered by a mount of the machine's own, which would hide its state from it.
    for (const hidden of ["/run", "/var/run", "/proc", "/dev/shm"]) {
      if (`${this.#store.path}/`.startsWith(`${hidden}/`)) {
        throw failure(
          "failed-precondition",
          `storage path ${this.#store.path} is below ${hidden}, which every machine has for itself; choose another --storage-path`,
        );
      }
    }
    for (const tool of neededTools) {
      const found = await run(["sh", "-c", `command -v ${tool}`]);
      if (found.code !== 0) {
        throw failure(
          "failed-precondition",
          `the netns driver needs the program ${tool}; install util-linux, iproute2, mount and hostname`,
        );
      }
    }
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
    await mkdir(this.#file(machine, "data"), { recursive: true, mode: 0o711 });
    await mkdir(this.#file(machine, "run"), { recursive: true, mode: 0o711 });
    await this.#makeDisk(machine);
    await this.#store.networkLocked(async () => {
      const { hash } = this.#store;
      await makeSwitch(switchName(hash), machine.gateway, machine.prefixLength);
      // The gateway is the first address of the subnet.
      const base = parseAddress(machine.gateway) - 1;
      const subnet = { base, prefixLength: machine.prefixLength };
      await linkBox(switchName(hash), boxInterface(hash), subnet);
    });
  }

  async start(machine: MachineRecord): Promise<void> {
    if (this.#running(machine) !== null) return;
    await this.#clear(machine);
    await this.create(machine);
    await this.#store.networkLocked(() =>
      plugIn({
        switchName: switchName(this.#store.hash),
        netns: this.#netns(machine),
        index: machine.index,
        address: machine.address,
        prefixLength: machine.prefixLength,
        gateway: machine.gateway,
        mac: machineMac(this.#store.hash, machine.index),
      }),
    );
    createCgroup(`${this.#cgroup(machine)}/init`);
    createCgroup(`${this.#cgroup(machine)}/containers`);
    updateCpuWeights(machinesCgroup);
    await this.#boot(machine);
  }

  async stop(machine: MachineRecord): Promise<void> {
    const init = this.#running(machine);
    if (init !== null) {
      // A pid 1 that has just begun ignores SIGTERM until it asks for it. It passes the signal on to the daemon, and ends
      // everything else when the daemon has ended.
      const isReady = await until(initGraceMs, async () => handlesSigterm(init));
      if (isReady) {
        signal(init, "SIGTERM");
        await until(stopGraceMs, async () => !isAlive(init));
      }
    }
    await this.kill(machine);
  }

  async kill(machine: MachineRecord): Promise<void> {
    const init = this.#running(machine);
    if (init !== null) {
      // The kernel outlives the machine and closes its sockets. After a power cut, no peer may see that.
      await cutPort(switchName(this.#store.hash), portName(machine.index));
      signal(init, "SIGKILL");
      if (!(await until(killWaitMs, async () => !isAlive(init)))) {
        throw failure(
          "internal",
          `killing machine ${machine.name}: pid ${init.pid} still runs ${killWaitMs / 1000} s after SIGKILL; try again later`,
        );
      }
    }
    // The processes that wait for pid 1 outside (unshare, nsenter) end by themselves now, after they took its exit status.
    await until(initGraceMs, async () => processesIn(this.#cgroup(machine)).size === 0);
    await this.#clear(machine);
  }

  async remove(machine: MachineRecord): Promise<void> {
    await this.kill(machine);
    await rm(this.#file(machine, "data"), { recursive: true, force: true });
    await rm(this.#file(machine, "run"), { recursive: true, force: true });
    await rm(this.#file(machine, "disk.img"), { force: true });
  }

  async removeShared(): Promise<void> {
    await unlinkBox(boxInterface(this.#store.hash));
    await unpin(switchName(this.#store.hash));
  }

  async state(machine: MachineRecord): Promise<MachineState> {
    if (this.#running(machine) === null) return "Stopped";
    return isFrozen(this.#cgroup(machine)) ? "Paused" : "Running";
  }

  async daemonPid(machine: MachineRecord): Promise<number | null> {
    const dataRoot = this.#file(machine, "data");
    for (const pid of processesIn(`${this.#cgroup(machine)}/init`)) {
      try {
        const inner = /^NSpid:\t\d+\t(?:\d+\t)*(\d+)$/m.exec(
          readFileSync(`/proc/${pid}/status`, "utf8"),
        );
        const words = readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0");
        // Init has the daemon's words among its own; it is pid 1 inside.
        const isInside = inner !== null && inner[1] !== "1";
        if (isInside && words[words.indexOf("--data-root") + 1] === dataRoot) return pid;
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
    const line = [...this.#daemon(machine)].map(shellQuote).join(" ");
    const log = shellQuote(this.#file(machine, "machine.log"));
    const child = this.spawn(
      machine,
      // In its own session and without its parent: pid 1 of the machine takes it over.
      ["sh", "-c", `setsid ${line} >> ${log} 2>&1 < /dev/null &`],
      { stdio: ["ignore", "ignore", "ignore"], tty: false, directory: "/" },
    );
    await new Promise<void>((resolve, reject) => {
      child.once("error", reject);
      child.once("exit", () => resolve());
    });
  }

  /** Its programs are this box's: a daemon that ends is started again from them. */
  async upgrade(machine: MachineRecord): Promise<void> {
    this.#requireOwnPrograms(machine);
    const pid = await this.daemonPid(machine);
    if (pid === null) return await this.startDaemon(machine);
    process.kill(pid, "SIGTERM");
    const isGone = await until(stopGraceMs, async () => !existsSync(`/proc/${pid}`));
    if (!isGone) {
      throw failure("internal", `upgrading machine ${machine.name}: its shoald does not end`);
    }
  }

  /** A daemon that ends is started again from where it was, which may be another installation. */
  #requireOwnPrograms(machine: MachineRecord): void {
    const init = this.#running(machine);
    if (init === null) return;
    const words = readFileSync(`/proc/${init.pid}/cmdline`, "utf8").split("\0");
    const program = words[words.indexOf("--") + 1];
    const [own] = this.#programs.daemon;
    if (program === own) return;
    throw failure(
      "failed-precondition",
      `machine ${machine.name} runs ${program}, not ${own}: install this Shoal there, or restart the machine, which ends its containers`,
    );
  }

  port(machine: MachineRecord): string {
    return portName(machine.index);
  }

  address(machine: MachineRecord): string {
    return machine.address;
  }

  url(machine: MachineRecord): string {
    return `unix://${this.#store.socket(machine.name)}`;
  }

  async logTail(machine: MachineRecord): Promise<string> {
    return logTail(this.#file(machine, "machine.log"));
  }

  spawn(machine: MachineRecord, argv: readonly string[], options: SpawnOptions): ChildProcess {
    const init = this.#running(machine);
    if (init === null) {
      throw failure(
        "failed-precondition",
        `machine ${machine.name} is not running; start it with "shoal machine start ${machine.name}"`,
      );
    }
    // A program in a fresh pid namespace cannot own the caller's terminal: script(1) gives it one of its own.
    const program = options.tty
      ? ["script", "--quiet", "--return", "--command", argv.map(shellQuote).join(" "), "/dev/null"]
      : argv;
    const target = String(init.pid);
    const enter = ["nsenter", "--target", target, "--mount", "--uts", "--ipc", "--net", "--pid"];
    const environment = [...this.#environment(machine), `TERM=${process.env["TERM"] ?? "dumb"}`];
    return this.#inCgroup(
      machine,
      [
        ...enter,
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

  /** Makes the machine's own disk, unless it has one or was created without. */
  async #makeDisk(machine: MachineRecord): Promise<void> {
    const disk = this.#file(machine, "disk.img");
    if (!machine.diskMb || existsSync(disk)) return;
    const size = `${machine.diskMb}M`;
    // The file is sparse, and root may use all of it.
    await must(`making the disk of ${machine.name}`, [
      ...["mkfs.ext4", "-q", "-F", "-m", "0", `${disk}.new`, size],
    ]);
    await rename(`${disk}.new`, disk);
  }

  async #inData(machine: MachineRecord, doing: string, script: string): Promise<void> {
    const directory = this.#file(machine, "data");
    const options = { stdio: "ignore", tty: false, directory } as const;
    const code = await exitCode(this.spawn(machine, ["sh", "-c", script], options));
    if (code !== 0) throw failure("internal", `machine ${machine.name}: ${doing} failed`);
  }

  async #boot(machine: MachineRecord): Promise<void> {
    const identity = this.#file(machine, "init.identity");
    const logFile = this.#file(machine, "machine.log");
    await rm(identity, { force: true });
    await this.#putLogAside(logFile);
    const log = openSync(logFile, "a", 0o600);
    let child: ChildProcess;
    try {
      child = this.#inCgroup(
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
          ...this.#daemon(machine),
        ],
        { stdio: ["ignore", log, log], detached: true },
      );
    } finally {
      closeSync(log);
    }
    let ended: string | null = null;
    child.once("exit", (code, by) => {
      ended = by === null ? `ended with ${code}` : `was ended by ${by}`;
    });
    child.once("error", (error) => {
      ended = error.message;
    });
    const up = await until(bootMs, async () => ended !== null || this.#running(machine) !== null);
    child.unref();
    if (ended !== null || !up) {
      const why = ended ?? `did not say who it is within ${bootMs / 1000} s`;
      throw failure(
        "internal",
        `starting machine ${machine.name}: its first process ${why}: ${await this.logTail(machine)}`,
      );
    }
  }

  #inCgroup(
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

  /** Takes away what a machine has only while it runs. Fine when it is not there. */
  async #clear(machine: MachineRecord): Promise<void> {
    await killAll(this.#cgroup(machine));
    await removeCgroup(this.#cgroup(machine));
    updateCpuWeights(machinesCgroup);
    await this.#store.networkLocked(() =>
      unplug(switchName(this.#store.hash), this.#netns(machine), machine.index),
    );
    await rm(this.#file(machine, "init.identity"), { force: true });
    await rm(this.#store.socket(machine.name), { force: true });
    await rm(this.#file(machine, "run"), { recursive: true, force: true });
  }

  #running(machine: MachineRecord): InitIdentity | null {
    let text: string;
    try {
      text = readFileSync(this.#file(machine, "init.identity"), "utf8");
    } catch (error) {
      if (isMissing(error)) return null;
      throw error;
    }
    const identity = parseIdentity(text);
    return identity !== null && isAlive(identity) ? identity : null;
  }

  #daemon(machine: MachineRecord): string[] {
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
    const passed = Object.entries(process.env).filter(([name]) => name.startsWith("SHOAL_"));
    const path =
      process.env["PATH"] ?? "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    return [
      `PATH=${path}:${dirname(process.execPath)}`,
      "HOME=/root",
      `LANG=${process.env["LANG"] ?? "C.UTF-8"}`,
      `HOSTNAME=${machine.name}`,
      ...passed.map(([name, value]) => `${name}=${value ?? ""}`),
      `SHOAL_MACHINE=${machine.name}`,
      ...machine.daemonEnvironment,
    ];
  }

  async #putLogAside(file: string): Promise<void> {
    try {
      if ((await stat(file)).size > logBytesMax) await rename(file, `${file}.1`);
    } catch (error) {
      if (!isMissing(error)) throw error;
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

function signal(init: InitIdentity, name: NodeJS.Signals): void {
  if (!isAlive(init)) return;
  try {
    process.kill(init.pid, name);
  } catch (error) {
    // ESRCH: it ended between the look and the signal.
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
}

/** Looks every pollMs until `done`; false when that has not come true within `ms`. */
async function until(ms: number, done: () => Promise<boolean>): Promise<boolean> {
  const deadline = Date.now() + ms;
  for (;;) {
    if (await done()) return true;
    if (Date.now() > deadline) return false;
    await pause(pollMs);
  }
}
