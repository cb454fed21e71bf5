/**
 * A driver that installs Shoal on an existing Debian host over SSH. docker-machine calls this
 * driver `generic`.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, rename, rm, writeFile } from "node:fs/promises";
import { connect, isIP } from "node:net";
import { join } from "node:path";
import { failure } from "../../../lib/errors.ts";
import type { Driver, DriverDependencies, DriverFeatures, SpawnOptions } from "../driver.ts";
import { concurrentStartsMax, hostConnectMs, hostReadyMs } from "../limits.ts";
import { run } from "../process.ts";
import type { MachineRecord, MachineState } from "../record.ts";
import type { MachineStore } from "../store.ts";
import { defaultApiPort, writeHostFiles } from "./host-files.ts";
import { copyTree, installShoal, startShoal } from "./install.ts";
import { type SshTarget, sshCommand } from "./ssh-command.ts";

export class SshDriver implements Driver {
  readonly name = "ssh";
  readonly features: DriverFeatures = {
    power: false,
    exec: true,
    root: false,
    system: true,
    readyMs: hostReadyMs,
    startWork: null,
    slow: true,
    concurrentStarts: concurrentStartsMax,
  };
  readonly faults: Driver["faults"] = {};
  readonly #store: MachineStore;
  readonly #dependencies: DriverDependencies;

  constructor(store: MachineStore, dependencies: DriverDependencies) {
    this.#store = store;
    this.#dependencies = dependencies;
  }

  async preCreateCheck(machine: MachineRecord): Promise<void> {
    if (machine.behind) {
      throw failure(
        "invalid",
        "--behind requires the netns or qemu driver, because the ssh driver does not manage the network of a server",
      );
    }
    const { address, port } = this.ssh(machine);
    for (const tool of ["ssh", "ssh-keyscan", "ssh-keygen", "openssl", "tar"]) {
      if ((await run(["sh", "-c", `command -v ${tool}`])).code === 0) continue;
      throw failure(
        "failed-precondition",
        `the ssh driver needs the program ${tool}; install openssh-client, openssl and tar`,
      );
    }
    const { keyFile } = this.ssh(machine);
    if (keyFile !== null && !existsSync(keyFile)) {
      throw failure("invalid", `SSH key ${keyFile}: no such file or directory`);
    }
    if (!(await acceptsConnections(address, port))) {
      throw failure("unavailable", `cannot connect to SSH at ${address}:${port}`);
    }
  }

  async create(machine: MachineRecord): Promise<void> {
    await this.#pinHostKey(machine);
    await this.upgrade(machine);
  }

  async upgrade(machine: MachineRecord): Promise<void> {
    await this.#withMachineFiles(machine, async (root) => {
      const file = await this.#dependencies.packageFile();
      const version = await installShoal(this.ssh(machine), root, file);
      this.#dependencies.say(`(${machine.name}) ${version}`);
    });
  }

  async renewCertificates(machine: MachineRecord): Promise<void> {
    await this.#withMachineFiles(machine, (root) => copyTree(this.ssh(machine), root));
    await startShoal(this.ssh(machine));
  }

  async start(machine: MachineRecord): Promise<void> {
    if ((await this.state(machine)) === "Stopped")
      throw unsupportedPowerOperation(machine, "start");
  }
  async stop(machine: MachineRecord): Promise<void> {
    throw unsupportedPowerOperation(machine, "stop");
  }
  async kill(machine: MachineRecord): Promise<void> {
    throw unsupportedPowerOperation(machine, "kill");
  }
  /** Leaves the host and its Shoal installation untouched. Only the local record is removed. */
  async remove(): Promise<void> {}
  async removeShared(): Promise<void> {}

  async state(machine: MachineRecord): Promise<MachineState> {
    const { address, port } = this.ssh(machine);
    return (await acceptsConnections(address, port)) ? "Running" : "Stopped";
  }
  async daemonPid(): Promise<number | null> {
    return 0;
  }
  async cpuSeconds(): Promise<number> {
    return 0;
  }
  async startDaemon(machine: MachineRecord): Promise<void> {
    await startShoal(this.ssh(machine));
  }
  port(): null {
    return null;
  }
  address(machine: MachineRecord): string {
    return machine.address;
  }
  url(machine: MachineRecord): string {
    return `tcp://${machine.address}:${machine.host?.apiPort ?? defaultApiPort}`;
  }
  async logTail(machine: MachineRecord): Promise<string> {
    const script =
      "journalctl -q -n 20 -o cat -u shoal 2>/dev/null || tail -n 20 /var/log/shoald.log";
    const args = sshCommand(this.ssh(machine), ["sh", "-c", script], false);
    const { stdout, stderr } = await run(args);
    return (stdout || stderr).trim();
  }

  spawn(machine: MachineRecord, argv: readonly string[], options: SpawnOptions): ChildProcess {
    const { directory } = options;
    const command = directory === undefined ? argv : ["env", `--chdir=${directory}`, ...argv];
    const [program = "", ...args] = sshCommand(this.ssh(machine), command, options.tty);
    return spawn(program, args, { stdio: options.stdio });
  }

  async #withMachineFiles(
    machine: MachineRecord,
    work: (root: string) => Promise<void>,
  ): Promise<void> {
    const root = join(this.#store.directory(machine.name), "own");
    const { address } = this.ssh(machine);
    const isAddress = isIP(address) !== 0;
    await rm(root, { recursive: true, force: true });
    await mkdir(root, { recursive: true });
    try {
      await writeHostFiles(root, this.#store.certificates, machine, {
        names: [machine.name, "localhost", ...(isAddress ? [] : [address])],
        addresses: ["127.0.0.1", ...(isAddress ? [address] : [])],
      });
      await work(root);
    } finally {
      await rm(root, { recursive: true, force: true });
    }
  }

  /** Pins the host keys from the first connection. After that, ssh rejects any other key. */
  async #pinHostKey(machine: MachineRecord): Promise<void> {
    const { address, port, knownHosts } = this.ssh(machine);
    if (existsSync(knownHosts)) return;
    const scan = await run(["ssh-keyscan", "-T", "10", "-p", String(port), address]);
    const keys = scan.stdout.split("\n").filter((line) => line !== "" && !line.startsWith("#"));
    if (keys.length === 0) {
      const lastError = scan.stderr.trim().split("\n").at(-1) ?? "";
      throw failure("unavailable", `fetching the host key of ${address}:${port}: ${lastError}`);
    }
    await writeFile(`${knownHosts}.new`, `${keys.join("\n")}\n`, { mode: 0o600 });
    const fingerprints = await run(["ssh-keygen", "-l", "-f", `${knownHosts}.new`]);
    this.#dependencies.say(`(${machine.name}) From now on only these host keys are accepted:`);
    for (const line of fingerprints.stdout.trim().split("\n")) this.#dependencies.say(`  ${line}`);
    await rename(`${knownHosts}.new`, knownHosts);
  }

  ssh(machine: MachineRecord): SshTarget {
    if (machine.host === undefined || machine.host === null) {
      throw failure("invalid", "the ssh driver needs a host: specify --generic-ip-address ADDRESS");
    }
    return {
      address: machine.address,
      port: machine.host.sshPort,
      user: machine.host.user,
      keyFile: machine.host.keyFile,
      knownHosts: join(this.#store.directory(machine.name), "known_hosts"),
    };
  }
}

function unsupportedPowerOperation(machine: MachineRecord, verb: string): Error {
  return failure(
    "failed-precondition",
    `machine ${machine.name}: ssh driver does not support ${verb}`,
  );
}

/** Returns whether the address accepts TCP connections. */
function acceptsConnections(address: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host: address, port, timeout: hostConnectMs });
    const finish = (result: boolean) => (): void => {
      socket.destroy();
      resolve(result);
    };
    socket
      .once("connect", finish(true))
      .once("timeout", finish(false))
      .once("error", finish(false));
  });
}
