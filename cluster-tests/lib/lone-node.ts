/**
 * A standalone `shoald` that a test can start, damage and restart. It has its own network, mount
 * and PID namespaces, and no init system that would restart it. When its keeper process exits, the
 * kernel kills everything in it.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readdirSync, readFileSync, rmdirSync } from "node:fs";
import { mkdir, mkdtemp, readdir, rm } from "node:fs/promises";
import { type IncomingMessage, request } from "node:http";
import { join } from "node:path";
import { must, type Outcome, programs, run, until } from "./command.ts";
import { busyboxTar } from "./swarm.ts";

/** The time limit for a daemon to start serving its API or report an error, in milliseconds. */
const startMsMax = 60_000;
/** The nodes of a test share a network, whose bridge is on the first node. */
const bridge = "lone0";

export interface ApiAnswer {
  readonly status: number;
  readonly text: string;
  /** The `message` field of a Docker error, or else the raw body. */
  readonly message: string;
}
interface Task {
  readonly ID: string;
  readonly ServiceID: string;
  readonly DesiredState: string;
  readonly Status: { readonly State: string; readonly Err?: string; readonly Message?: string };
}

export class LoneNode {
  readonly name: string;
  readonly address: string;
  /** The node's directory. It is on a disk-backed file system, which overlayfs requires. */
  readonly folder: string;
  dataRoot: string;
  readonly execRoot: string;
  readonly socket: string;
  /** The path of the daemon's executable. */
  program: string = join(programs, "shoald");
  readonly #keeper: ChildProcess;
  #daemon: ChildProcess | null = null;
  /** The output of the most recent daemon, including its log. */
  output = "";
  /** The exit code of the most recent daemon, or null while it is running. */
  exitCode: number | null = null;

  private constructor(name: string, address: string, folder: string, keeper: ChildProcess) {
    this.name = name;
    this.address = address;
    this.folder = folder;
    this.dataRoot = join(folder, "data");
    this.execRoot = join(folder, "exec");
    this.socket = join(folder, "docker.sock");
    this.#keeper = keeper;
  }

  /**
   * Creates the namespaces without starting a daemon. The node gets the address 10.199.0.NUMBER on
   * the network of `first`, or on a new network.
   */
  static async create(name: string, number = 1, first: LoneNode | null = null): Promise<LoneNode> {
    const folder = await mkdtemp(`/var/tmp/shoal-lone-${name}-`);
    const address = `10.199.0.${number}`;
    // The keeper exits when its stdin closes, which happens however the test process exits.
    const keeper = spawn(
      "unshare",
      [
        ...["--mount", "--net", "--pid", "--uts", "--fork", "--kill-child", "--mount-proc"],
        ...["--propagation", "private", "sh", "-c"],
        // A private /run hides the host's docker.sock from the daemon. Ignoring SIGCHLD makes the
        // kernel reap orphans, as an init process would.
        `hostname ${name}; mount -t tmpfs run /run; ip link set lo up; echo up; exec env --ignore-signal=CHLD cat`,
      ],
      { stdio: ["pipe", "pipe", "inherit"] },
    );
    await new Promise<void>((resolve, reject) => {
      keeper.stdout?.once("data", () => resolve());
      keeper.once("exit", (code) => reject(new Error(`the keeper of ${name} ended: ${code}`)));
    });
    const node = new LoneNode(name, address, folder, keeper);
    await Promise.all([mkdir(node.dataRoot), mkdir(node.execRoot)]);
    if (first === null) {
      await node.inside("ip", "link", "add", bridge, "type", "bridge");
      await node.inside("ip", "address", "add", `${address}/24`, "dev", bridge);
      await node.inside("ip", "link", "set", bridge, "up");
    } else {
      const port = `p${number}`;
      const pid = String(first.#initPid());
      await node.inside("ip", "link", "add", "eth0", "type", "veth", "peer", "name", port);
      await must("nsenter", [
        ...["-t", String(node.#initPid()), "-n", "ip", "link", "set", port, "netns", pid],
      ]);
      await first.inside("ip", "link", "set", port, "master", bridge, "up");
      await node.inside("ip", "address", "add", `${address}/24`, "dev", "eth0");
      await node.inside("ip", "link", "set", "eth0", "up");
    }
    return node;
  }

  get cgroupParent(): string {
    return `/shoal-lone-${this.folder.slice(-6)}`;
  }

  /** Returns the host PID of PID 1 in this node's namespace. */
  #initPid(): number {
    const path = `/proc/${this.#keeper.pid}/task/${this.#keeper.pid}/children`;
    const [child = ""] = readFileSync(path, "utf8").split(" ");
    return Number(child);
  }

  /** Runs a command that must succeed in the node's namespaces, and returns its trimmed output. */
  async inside(program: string, ...args: string[]): Promise<string> {
    return await must("nsenter", this.enter(program, ...args));
  }

  /** Keeps the node's changes to /etc and to the logs of useradd away from this machine. */
  async isolateAccounts(): Promise<void> {
    const options = `lowerdir=/etc,upperdir=${this.folder}/etc,workdir=${this.folder}/etc-work`;
    await Promise.all(["etc", "etc-work"].map((name) => mkdir(join(this.folder, name))));
    await this.inside("mount", "-t", "overlay", "-o", options, "overlay", "/etc");
    await this.inside("mount", "-t", "tmpfs", "log", "/var/log");
  }

  async tryInside(program: string, ...args: string[]): Promise<Outcome> {
    return await run("nsenter", this.enter(program, ...args));
  }

  /** Returns the nsenter(1) arguments that run a command in the node's namespaces. */
  enter(...command: string[]): string[] {
    return ["-t", String(this.#initPid()), "-m", "-n", "-p", "-u", "--", ...command];
  }

  /**
   * Starts a daemon. Resolves to true when its API responds, or to false if it exits. In that case,
   * see `output` and `exitCode`.
   */
  async tryStart(...flags: string[]): Promise<boolean> {
    const child = spawn(
      "nsenter",
      this.enter(
        ...[this.program, "--data-root", this.dataRoot],
        ...["--exec-root", this.execRoot, "-H", `unix://${this.socket}`],
        ...["--cgroup-parent", this.cgroupParent, "--node-name", this.name, ...flags],
      ),
      { stdio: ["ignore", "pipe", "pipe"] },
    );
    this.#daemon = child;
    this.output = "";
    this.exitCode = null;
    const take = (chunk: unknown): void => {
      this.output += String(chunk);
    };
    child.stdout.on("data", take);
    child.stderr.on("data", take);
    const ended = new Promise<void>((resolve) => {
      child.once("close", (code) => {
        if (this.#daemon === child) this.exitCode = code ?? 1;
        resolve();
      });
    });
    return await until(
      `shoald of ${this.name} to answer or end`,
      async () => {
        if (this.exitCode !== null) {
          await ended;
          return { up: false };
        }
        if (!existsSync(this.socket)) return null;
        return (await this.call("GET", "/_ping")).status === 200 ? { up: true } : null;
      },
      startMsMax,
    ).then(({ up }) => up);
  }

  async start(...flags: string[]): Promise<void> {
    if (!(await this.tryStart(...flags)))
      throw new Error(`shoald of ${this.name} ended with ${this.exitCode}: ${this.output}`);
  }

  /** Signals the daemon and waits for it to exit. Containers keep running. */
  async stop(signal = "TERM"): Promise<void> {
    const child = this.#daemon;
    if (child === null || this.exitCode !== null) return;
    this.#signalDaemon(signal);
    await until(`shoald of ${this.name} to end`, async () =>
      this.exitCode === null ? null : true,
    );
    await rm(this.socket, { force: true });
  }

  /** Freezes the daemon, or lets it continue. */
  async signal(signal: "STOP" | "CONT"): Promise<void> {
    this.#signalDaemon(signal);
    // nsenter stops with its child, and must continue in order to reap it.
    if (signal === "CONT") this.#daemon?.kill("SIGCONT");
  }

  /** The daemon is the only child of nsenter, or of a program that imitates socket activation. */
  #signalDaemon(signal: string): void {
    const read = (pid: number, file: string) =>
      readFileSync(`/proc/${pid}/task/${pid}/${file}`, "utf8");
    const firstChild = (pid: number) => Number.parseInt(read(pid, "children"), 10);
    let pid = firstChild(this.#daemon?.pid ?? 0);
    if (read(pid, "cmdline").includes("activator")) pid = firstChild(pid);
    process.kill(pid, `SIG${signal}`);
  }

  /** Sends an Engine API request with a JSON or binary body. */
  async call(
    method: string,
    path: string,
    body?: unknown,
    options: { readonly headers?: Readonly<Record<string, string>>; readonly raw?: boolean } = {},
  ): Promise<ApiAnswer> {
    const bytes =
      body === undefined
        ? null
        : Buffer.isBuffer(body) || typeof body === "string"
          ? body
          : JSON.stringify(body);
    return await new Promise((resolve, reject) => {
      const outgoing = request(
        {
          socketPath: this.socket,
          method,
          path: options.raw === true ? path : `/v1.41${path}`,
          timeout: 40_000,
          headers: {
            ...(bytes === null ? {} : { "Content-Type": "application/json" }),
            ...(bytes === null ? {} : { "Content-Length": String(Buffer.byteLength(bytes)) }),
            ...options.headers,
          },
        },
        (response: IncomingMessage) => {
          let text = "";
          response.on("data", (chunk) => {
            text += String(chunk);
          });
          response.on("end", () => {
            resolve({ status: response.statusCode ?? 0, text, message: messageIn(text) });
          });
        },
      );
      outgoing.once("timeout", () => outgoing.destroy(new Error(`${method} ${path}: no answer`)));
      outgoing.once("error", reject);
      outgoing.end(bytes ?? undefined);
    });
  }

  async get<T>(path: string): Promise<T> {
    const { status, text } = await this.call("GET", path);
    if (status !== 200) throw new Error(`GET ${path}: ${status} ${text}`);
    return JSON.parse(text) as T;
  }

  /** Runs the Docker CLI against this node. */
  async dockerRun(...args: string[]): Promise<Outcome> {
    const env = {
      DOCKER_HOST: `unix://${this.socket}`,
      DOCKER_CONFIG: join(this.folder, "docker-config"),
    };
    return await run("docker", args, { env });
  }

  async docker(...args: string[]): Promise<string> {
    const { code, out, err } = await this.dockerRun(...args);
    if (code !== 0) throw new Error(`docker ${args.join(" ")}: exit ${code}\n${out}${err}`);
    return out.trim();
  }

  /** Runs `swarm init` with this node's address. */
  async init(...flags: string[]): Promise<void> {
    await this.docker("swarm", "init", "--advertise-addr", this.address, ...flags);
  }

  /**
   * Waits until this manager's swarm has `count` nodes with a session. A join returns slightly
   * before the session starts.
   */
  async nodesReady(count: number): Promise<void> {
    await until(`${count} nodes to be ready`, async () => {
      const nodes =
        await this.get<readonly { readonly Status: { readonly State: string } }[]>("/nodes");
      const ready = nodes.filter(({ Status }) => Status.State === "ready");
      return ready.length === count && nodes.length === count ? true : null;
    });
  }

  async loadBusybox(): Promise<string> {
    const tar = await busyboxTar(this.folder);
    await this.docker("import", tar, "busybox:latest");
    return tar;
  }

  async tasks(service: string): Promise<readonly Task[]> {
    const filters = encodeURIComponent(JSON.stringify({ service: { [service]: true } }));
    return await this.get(`/tasks?filters=${filters}`);
  }

  /** Waits until exactly `count` tasks are running. */
  async converged(service: string, count: number, timeoutMs = 20_000): Promise<void> {
    await until(
      `${count} tasks of ${service} running`,
      async () => {
        const tasks = await this.tasks(service);
        const running = tasks.filter(
          ({ DesiredState, Status }) => DesiredState === "running" && Status.State === "running",
        );
        if (running.length === count) return true;
        throw new Error(tasks.map(({ Status }) => Status.Err ?? Status.State).join("; "));
      },
      timeoutMs,
    );
  }

  /**
   * Returns the cluster and engine state that the API exposes, excluding values that change on
   * their own.
   */
  async everything(): Promise<string> {
    const paths = ["/swarm", "/nodes", "/services", "/networks", "/images/json?all=1"];
    const answers = await Promise.all(paths.map((path) => this.call("GET", path)));
    return answers.map(({ text }, at) => `${paths[at]} ${text}`).join("\n");
  }

  /**
   * Returns the PIDs, in this node's namespace, of the processes whose command line starts with
   * `command`.
   */
  async processes(command: string): Promise<readonly string[]> {
    const { out } = await this.tryInside("pgrep", "-fx", command);
    return out.split("\n").filter(Boolean);
  }

  /** Returns the existing container cgroups in all hierarchies. */
  cgroups(): readonly string[] {
    return this.#cgroupFolders().flatMap((path) =>
      readdirSync(path, { withFileTypes: true })
        .filter((entry) => entry.isDirectory())
        .map((entry) => join(path, entry.name)),
    );
  }

  #cgroupFolders(): readonly string[] {
    const root = "/sys/fs/cgroup";
    return [root, ...readdirSync(root).map((name) => join(root, name))]
      .map((path) => join(path, this.cgroupParent))
      .filter((path) => existsSync(path));
  }

  /** Returns the existing overlay sandboxes. */
  async sandboxes(): Promise<readonly string[]> {
    return await readdir(join(this.execRoot, "netns")).catch(() => []);
  }

  /** Kills everything in the namespaces, and removes the node's files and cgroups. */
  async destroy(): Promise<void> {
    const ended = new Promise<void>((resolve) => this.#keeper.once("exit", () => resolve()));
    if (this.#keeper.exitCode === null) {
      this.#keeper.stdin?.end();
      await ended;
    }
    await until(`the cgroups of ${this.name} to be empty`, async () => {
      for (const path of this.#cgroupFolders()) removeTree(path);
      return this.#cgroupFolders().length === 0 ? true : null;
    });
    await until(`${this.folder} to be removable`, async () => {
      await rm(this.folder, { recursive: true, force: true });
      return true;
    });
  }
}

function removeTree(path: string): void {
  for (const entry of readdirSync(path, { withFileTypes: true })) {
    if (entry.isDirectory()) removeTree(join(path, entry.name));
  }
  rmdirSync(path);
}

function messageIn(text: string): string {
  try {
    const body = JSON.parse(text) as { message?: unknown };
    return typeof body.message === "string" ? body.message : text;
  } catch (error) {
    // Some responses, such as JSON streams, are not a single JSON document.
    if (error instanceof SyntaxError) return text;
    throw error;
  }
}
