/** Machines that are there already: a Debian host that answers ssh gets Shoal. docker-machine calls this driver `generic`. */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, rename, rm, writeFile } from "node:fs/promises";
import { connect, isIP } from "node:net";
import { join } from "node:path";
import { failure } from "../../lib/errors.ts";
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
    startsAtOnce: concurrentStartsMax,
  };
  readonly faults: Driver["faults"] = {};
  readonly #store: MachineStore;
  readonly #parts: DriverDependencies;

  constructor(store: MachineStore, parts: DriverDependencies) {
    this.#store = store;
    this.#parts = parts;
  }

  async preCreateCheck(machine: MachineRecord): Promise<void> {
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
    if (!(await answers(address, port))) {
      throw failure("unavailable", `nothing answers at ${address}:${port}, where ssh should`);
    }
  }

  async create(machine: MachineRecord): Promise<void> {
    await this.#pinHostKey(machine);
    await this.upgrade(machine);
  }

  async upgrade(machine: MachineRecord): Promise<void> {
    await this.#withOwnFiles(machine, async (root) => {
      const file = await this.#parts.packageFile();
      const version = await installShoal(this.ssh(machine), root, file);
      this.#parts.say(`(${machine.name}) ${version}`);
    });
  }

  async renewCertificates(machine: MachineRecord): Promise<void> {
    await this.#withOwnFiles(machine, (root) => copyTree(this.ssh(machine), root));
    await startShoal(this.ssh(machine));
  }

  async start(machine: MachineRecord): Promise<void> {
    if ((await this.state(machine)) === "Stopped") throw noPower(machine, "start");
  }
  async stop(machine: MachineRecord): Promise<void> {
    throw noPower(machine, "stop");
  }
  async kill(machine: MachineRecord): Promise<void> {
    throw noPower(machine, "kill");
  }
  /** The host and its Shoal stay as they are: this box forgets them. */
  async remove(): Promise<void> {}
  async removeShared(): Promise<void> {}

  async state(machine: MachineRecord): Promise<MachineState> {
    const { address, port } = this.ssh(machine);
    return (await answers(address, port)) ? "Running" : "Stopped";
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
    const words = sshCommand(this.ssh(machine), ["sh", "-c", script], false);
    const { stdout, stderr } = await run(words);
    return (stdout || stderr).trim();
  }

  spawn(machine: MachineRecord, argv: readonly string[], options: SpawnOptions): ChildProcess {
    const { directory } = options;
    const inside = directory === undefined ? argv : ["env", `--chdir=${directory}`, ...argv];
    const [program = "", ...words] = sshCommand(this.ssh(machine), inside, options.tty);
    return spawn(program, words, { stdio: options.stdio });
  }

  async #withOwnFiles(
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

  /** Keeps the key that the host shows at its first connection; another one later is refused by ssh. */
  async #pinHostKey(machine: MachineRecord): Promise<void> {
    const { address, port, knownHosts } = this.ssh(machine);
    if (existsSync(knownHosts)) return;
    const scan = await run(["ssh-keyscan", "-T", "10", "-p", String(port), address]);
    const keys = scan.stdout.split("\n").filter((line) => line !== "" && !line.startsWith("#"));
    if (keys.length === 0) {
      const said = scan.stderr.trim().split("\n").at(-1) ?? "";
      throw failure("unavailable", `asking ${address}:${port} for its host key: ${said}`);
    }
    await writeFile(`${knownHosts}.new`, `${keys.join("\n")}\n`, { mode: 0o600 });
    const shown = await run(["ssh-keygen", "-l", "-f", `${knownHosts}.new`]);
    this.#parts.say(`(${machine.name}) From now on only these host keys are accepted:`);
    for (const line of shown.stdout.trim().split("\n")) this.#parts.say(`  ${line}`);
    await rename(`${knownHosts}.new`, knownHosts);
  }

  ssh(machine: MachineRecord): SshTarget {
    if (machine.host === undefined || machine.host === null) {
      throw failure("invalid", "the ssh driver needs a host: say --generic-ip-address ADDRESS");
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

function noPower(machine: MachineRecord, verb: string): Error {
  return failure(
    "failed-precondition",
    `machine ${machine.name}: ssh driver does not support ${verb}`,
  );
}

/** Whether something accepts connections there. */
function answers(address: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host: address, port, timeout: hostConnectMs });
    const end = (result: boolean) => (): void => {
      socket.destroy();
      resolve(result);
    };
    socket.once("connect", end(true)).once("timeout", end(false)).once("error", end(false));
  });
}
