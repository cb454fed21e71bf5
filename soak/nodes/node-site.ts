/** A swarm of network-namespace machines, which runs the programs of this or an earlier build. */

import { createHash } from "node:crypto";
import { existsSync, writeFileSync } from "node:fs";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { get } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { checkout, must, programs, run, until } from "../../cluster-tests/lib/command.ts";
import {
  findHostAddress,
  listenForWebhooks,
  type WebhookServer,
} from "../../cluster-tests/lib/receivers.ts";
import { busyboxTar, Swarm } from "../../cluster-tests/lib/swarm.ts";
import { getProxyContainerId } from "../../src/daemon/open-http-proxy.ts";
import { startGitHubTokens } from "../../src/features/login/testing/github-tokens.ts";
import { defaultSocketPath } from "../../src/io/ssh/ssh-destination.ts";
import { present } from "../../src/lib/assert.ts";
import { shellQuote } from "../../src/lib/shell-quote.ts";
import { writeFolder } from "../folder.ts";
import { Inbox } from "../inbox.ts";
import { type JournalEntry, journalPath, toJournalEntry } from "../journal.ts";
import { writePattern } from "../judges/edits.ts";
import type {
  Acknowledgement,
  Call,
  DataFile,
  Fault,
  HostIds,
  LoginProviders,
  Outcome,
  Page,
  PlacedTask,
  Role,
  Site,
  Table,
  Visit,
} from "../site.ts";
import { images } from "../stack-file.ts";
import { Browser } from "./browser.ts";
import { listHoldings } from "./holdings.ts";
import { readHostIds } from "./host-ids.ts";
import { buildPostgresImage, insertRow, readTable } from "./postgres.ts";

const requestMsMax = 5_000;
const userPort = 2378;
/** The swarm's HTTP settings outlast the routes, and so does each node's record of them. */
const settingsRecord = createHash("sha256").update("settings").digest("hex");
/** The proxy's processes and files, which must go even if the first service has left them. */
const proxyHoldings = RegExp(`process haproxy|/secrets/http/\\w+/(?!${settingsRecord})`);
const allFaults: readonly Fault[] = [
  ...[
    "kill",
    "kill",
    "partition",
    "one-way",
    "loss 20%",
    "bandwidth 1mbit",
    "delay 50ms",
    "freeze",
  ],
  ...["full-disk", "full-disk", "no-inodes", "read-only-disk", "slow-disk", "failing-sync"],
  ...["no-pids", "memory-pressure", "dead-mount /run/nas", "clock +5m", "clock -1h"],
];

export interface NodeSiteOptions {
  /** The directory with `shoal` and `shoald` of an earlier build, or null for this build. */
  readonly earlierPrograms: string | null;
  /** If true, the swarm uses the mesh, and its last worker is behind NAT. */
  readonly hasMesh?: boolean;
  /** Leaves out the faults that match. */
  readonly omittedFaults?: RegExp;
}

/** Each machine has its own /run, which a restart empties. */
const rebootMark = "/run/reboot-ordered";

export class NodeSite implements Site {
  readonly isSimulated = false;
  readonly hasImages = true;
  readonly isEarlierBuild: boolean;
  readonly managers: string[];
  readonly workers: string[];
  readonly workerBehindNat: string | undefined;
  readonly faults: readonly Fault[];
  readonly swarm: Swarm = new Swarm("soak", 3, 2);
  readonly inbox: Inbox = new Inbox(Date.now);
  receiverUrl = "";
  readonly journal: JournalEntry[] = [];
  readonly #killed = new Set<string>();
  #receiver: WebhookServer | null = null;
  #providers: LoginProviders | null = null;
  readonly #shoal: string;
  readonly #browser = new Browser();
  #addresses = new Map<string, string>();
  readonly #dataRoots = new Map<string, string>();
  #baseline: ReadonlySet<string> = new Set();

  constructor({ earlierPrograms, hasMesh, omittedFaults }: NodeSiteOptions) {
    this.isEarlierBuild = earlierPrograms !== null;
    this.managers = [...this.swarm.managers];
    this.workers = [...this.swarm.workers];
    this.workerBehindNat = hasMesh ? this.workers.at(-1) : undefined;
    this.faults = allFaults.filter((fault) => omittedFaults?.test(fault) !== true);
    this.#shoal = join(earlierPrograms ?? programs, "shoal");
    if (earlierPrograms !== null) process.env["SHOALD"] = join(earlierPrograms, "shoald");
  }

  /** Creates the machines. Call `close` even if it fails. */
  async open(): Promise<void> {
    this.#killed.clear();
    const { swarm } = this;
    const mesh = this.workerBehindNat ? ["--mesh", "--behind", "none,nat"] : [];
    await swarm.make(...this.#machineFlags(), ...mesh);
    this.#addresses = new Map(await swarm.addresses());
    this.#receiver = await listenForWebhooks(
      await findHostAddress(swarm),
      ({ path, headers, body }) => {
        if (path !== journalPath)
          return this.inbox.receive(path, String(headers["webhook-id"]), body);
        const [event = "", task = "", ...variables] = body.split("\n");
        this.journal.push(toJournalEntry(event, task, variables));
      },
    );
    this.receiverUrl = this.#receiver.url;
    for (const node of swarm.machines) {
      this.#dataRoots.set(
        node,
        (await swarm.api<{ DockerRootDir: string }>(node, "/info")).DockerRootDir,
      );
    }
    const source = join(checkout, "soak/nodes/server.c");
    await must("cc", ["-static", "-O2", "-o", join(swarm.storage, "server"), source]);
    await must("tar", ["-C", swarm.storage, "-rf", await busyboxTar(swarm.storage), "server"]);
    await this.loadImages([images.server, images.job]);
    await this.#warmUp();
    this.#baseline = new Set(
      (await this.#listHoldings()).filter((item) => !proxyHoldings.test(item)),
    );
  }

  #machineFlags(disk = "600m"): readonly string[] {
    const hasClockFault = this.faults.some((fault) => fault.startsWith("clock"));
    return [
      ...["--disk", disk, "--memory", "700m"],
      ...(hasClockFault ? ["--fake-clock"] : []),
      ...(this.isEarlierBuild ? [] : ["--engine-opt", `reboot-command=touch ${rebootMark}`]),
    ];
  }

  async addServer(role: Role): Promise<string> {
    const { swarm } = this;
    const name = `${swarm.name}-new${this.#addresses.size}`;
    // `shoal swarm create` refuses a disk as small as those that the faults fill.
    await swarm.machine("create", "--subnet", swarm.subnet, ...this.#machineFlags("3g"), name);
    this.#addresses.set(name, await swarm.machine("ip", name));
    (role === "manager" ? this.managers : this.workers).push(name);
    return name;
  }

  /** The machines share the host's files, so the package's files exist only in a mount namespace. */
  runOnServer(node: string, line: string, timeoutMs: number): Promise<Outcome> {
    const script = `set -e
ln -sf ${this.swarm.socket(node)} ${defaultSocketPath}
for path in /usr/local/sbin /var/cache; do mount -t tmpfs none $path; done
printf '#!/bin/sh\\nexec %s %s "$@"\\n' ${process.execPath} ${this.#shoal} > /usr/local/sbin/shoal
chmod 755 /usr/local/sbin/shoal
ln -s "$(command -v docker)" /usr/local/sbin/docker
PATH=/usr/local/sbin:$PATH NO_COLOR=1 ${line}`;
    const login = ["machine", "--storage-path", this.swarm.storage, "ssh", node];
    return run(this.#shoal, [...login, `unshare --mount sh -c ${shellQuote(script)}`], {
      timeoutMs,
    });
  }

  async openProviders(): Promise<LoginProviders> {
    const { startNodeProvider } = await import("../../src/features/login/testing/node-provider.ts");
    const address = new URL(this.receiverUrl).hostname;
    const redirectUris = ["https://swarm.test/login/callback"];
    this.#providers ??= {
      github: await startGitHubTokens(address),
      people: await startNodeProvider({ address, redirectUris }),
      addresses: this.#addresses,
    };
    return this.#providers;
  }

  async close(): Promise<void> {
    this.forgetConnections();
    this.#receiver?.close();
    await Promise.all([this.#providers?.github.stop(), this.#providers?.people.stop()]);
    this.#providers = null;
    await this.swarm.destroy();
  }

  /** A node creates some of its links and rules for its first task and its first proxy, and keeps them. */
  async #warmUp(): Promise<void> {
    const [manager = ""] = this.managers;
    const flags = ["-d", "--no-resolve-image", "--mode", "global", "--publish", "8099:80"];
    if (!this.isEarlierBuild) flags.push("--label", "shoal.http=first.test:80");
    await this.swarm.docker(
      manager,
      "service",
      "create",
      "--name",
      "first",
      ...flags,
      images.server,
      "/server",
      "web",
    );
    await this.swarm.converged(manager, "first", this.swarm.machines.length, { timeoutMs: 90_000 });
    for (const node of this.isEarlierBuild ? [] : this.swarm.machines) {
      await until(`the proxy of ${node}`, () =>
        this.visit(node, { host: "first.test", path: "/" }),
      );
    }
    await this.swarm.docker(manager, "service", "rm", "first");
    if (!this.isEarlierBuild) {
      await until("the proxies to be gone", () =>
        this.swarm.docker(manager, "network", "rm", "shoal-http"),
      );
    }
    await until("the first service to be gone", async () => {
      const lists = await Promise.all(
        this.swarm.machines.map((node) => this.get<unknown[]>(node, "/containers/json?all=1")),
      );
      return lists.flat().length === 0 || null;
    });
  }

  now = (): number => Date.now();
  sleep = (durationMs: number): Promise<void> => sleep(durationMs);

  async run({
    user,
    node,
    words: [program, ...args],
    input,
    directory,
    env: variables,
    timeoutMs,
    wantsPreamble,
  }: Call): Promise<Outcome> {
    const asUser = {
      DOCKER_HOST: `tcp://${this.#addresses.get(node)}:${userPort}`,
      DOCKER_TLS_VERIFY: "1",
      DOCKER_CERT_PATH: join(this.swarm.storage, "users", user, "tls/docker"),
    };
    const env = {
      ...this.swarm.dockerEnvironment(node),
      ...(user !== "root" && asUser),
      NO_COLOR: "1",
      ...variables,
    };
    const options = { env, timeoutMs, cwd: directory, ...(input !== undefined && { input }) };
    const path = program === "shoal" ? this.#shoal : "docker";
    if (!wantsPreamble) return await run(path, args, options);
    const { code, out } = await run("sh", ["-c", 'exec "$@" 2>&1', "sh", path, ...args], options);
    return { code, out, err: out, preamble: out.slice(0, writePattern.exec(out)?.index) };
  }

  #runAsRoot(node: string, ...words: string[]): Promise<Outcome> {
    return this.run({ user: "root", node, words, timeoutMs: 30_000 });
  }

  get<T>(node: string, path: string): Promise<T> {
    return this.swarm.api<T>(node, path, 10_000);
  }

  /**
   * Only one node gets the images, so that the others must copy them. Each image is saved when it
   * is first imported, because another import would have another ID.
   */
  async loadImages(names: readonly string[], node: string = this.managers[0] ?? ""): Promise<void> {
    const { swarm } = this;
    for (const image of names) {
      if ((await this.#runAsRoot(node, "docker", "image", "inspect", image)).code === 0) continue;
      const archive = join(swarm.storage, `${image.replace(/\W/g, "-")}.tar`);
      if (existsSync(archive)) await swarm.docker(node, "load", "--input", archive);
      else {
        const tar = join(swarm.storage, "busybox.tar");
        const changes = [`LABEL name=${image}`, `ENV JOURNAL=${new URL(this.receiverUrl).host}`];
        const words =
          image === images.postgres
            ? await buildPostgresImage(swarm.storage)
            : ["import", ...changes.flatMap((line) => ["--change", line]), tar, image];
        await swarm.docker(node, ...words);
        await swarm.docker(node, "save", "--output", archive, image);
      }
    }
  }

  async prepare(): Promise<string> {
    await this.loadImages([images.server, images.job]);
    const repository = join(this.swarm.storage, "repository");
    await rm(repository, { recursive: true, force: true });
    await mkdir(repository);
    return `RESTIC_REPOSITORY=${repository}\nRESTIC_PASSWORD=password\n`;
  }

  async signIn(user: string, node: string): Promise<boolean> {
    const directory = join(this.swarm.storage, "users", user);
    await mkdir(directory, { recursive: true });
    const script = '"$0" user context "$1" >"$2/context" && tar -xf "$2/context" -C "$2"';
    const env = this.swarm.dockerEnvironment(node);
    if ((await run("sh", ["-c", script, this.#shoal, user, directory], { env })).code !== 0)
      return false;
    // The managers open their ports for users when the first user exists.
    for (const manager of this.managers) {
      const whoami = { user, node: manager, words: ["shoal", "whoami"], timeoutMs: 10_000 };
      await until(
        `${manager} to accept ${user}`,
        async () => (await this.run(whoami)).code === 0 || null,
      );
    }
    return true;
  }

  provideFile = (content: string): string => {
    const path = join(
      this.swarm.storage,
      `file-${createHash("sha256").update(content).digest("hex").slice(0, 8)}`,
    );
    if (!existsSync(path)) writeFileSync(path, content);
    return path;
  };

  async provideFolder(name: string, files: Readonly<Record<string, string>>): Promise<string> {
    return writeFolder(join(this.swarm.storage, "projects", name), files);
  }

  request(
    node: string,
    port: number,
    path: string,
    timeoutMs: number = requestMsMax,
  ): Promise<string> {
    const options = { host: this.#addresses.get(node) ?? "127.0.0.1", port, path, agent: false };
    return new Promise((resolve, reject) => {
      get({ ...options, signal: AbortSignal.timeout(timeoutMs) }, (response) => {
        const refuse = () => Promise.reject(new Error(`status ${response.statusCode}`));
        text(response)
          .then(response.statusCode === 200 ? String : refuse)
          .then(resolve, reject);
      }).on("error", reject);
    });
  }

  #addressOf(node: string): string {
    return present(this.#addresses.get(node), `the address of ${node}`);
  }

  insertRow(node: string, port: number, row: string): Promise<Acknowledgement> {
    return insertRow(this.#addressOf(node), port, row);
  }

  readTable(node: string, port: number): Promise<Table> {
    return readTable(this.#addressOf(node), port);
  }

  visit(node: string, visit: Visit): Promise<Page> {
    return this.#browser.visit(this.#addressOf(node), visit);
  }

  forgetConnections(): void {
    this.#browser.forgetConnections();
  }

  async connects({ node, containerId }: PlacedTask, { address }: PlacedTask): Promise<boolean> {
    const wget = ["timeout", "5", "wget", "-qO-", `http://${address}/`];
    return (await this.#runAsRoot(node, "docker", "exec", containerId, ...wget)).code === 0;
  }

  async listVolumes(node: string): Promise<readonly string[]> {
    const { Volumes } = await this.get<{ Volumes: { Name: string }[] | null }>(node, "/volumes");
    return (Volumes ?? []).map(({ Name }) => Name);
  }

  async readVolume(node: string, volume: string, file: DataFile): Promise<Outcome> {
    const image = "localhost:9/reader:1";
    await this.swarm.docker(node, "import", join(this.swarm.storage, "busybox.tar"), image);
    const flags = ["--rm", "--network", "none", "--volume", `${volume}:/old:ro`];
    const outcome = await this.#runAsRoot(
      node,
      "docker",
      "run",
      ...flags,
      image,
      "cat",
      `/old/${file}`,
    );
    await this.#runAsRoot(node, "docker", "rmi", image);
    return outcome;
  }

  async destroyVolume(node: string, volume: string): Promise<void> {
    const directory = `${this.#dataRoots.get(node)}/volumes/${volume}/_data`;
    // The database may create a file while the directory is being emptied.
    await this.swarm.machine("ssh", node, `rm -r ${directory} || rm -r ${directory}`);
  }

  async readHostIds(node: string): Promise<HostIds> {
    const { DockerRootDir } = await this.get<{ DockerRootDir: string }>(node, "/info");
    return await readHostIds(this.swarm, node, DockerRootDir);
  }

  async killTask({ node, containerId }: PlacedTask): Promise<void> {
    await this.#runAsRoot(node, "docker", "kill", containerId);
  }

  /** Kills the processes in the cgroup of the proxy's container, if the proxy has started. */
  async killProxy(node: string): Promise<void> {
    const id = getProxyContainerId((await this.get<{ ID: string }>(node, "/info")).ID);
    const pids = `grep -ls '/${id}$' /proc/[0-9]*/cgroup | cut -d/ -f3`;
    await this.swarm.machine("ssh", node, `for pid in $(${pids}); do kill -9 $pid || true; done`);
  }

  async restartDaemon(node: string): Promise<void> {
    await this.swarm.machine("ssh", node, "kill -9 $(pgrep -f 'bin/[s]hoald' | tail -1)");
  }

  async setRebootRequired(node: string, isRequired: boolean): Promise<void> {
    await this.swarm.machine("ssh", node, `${isRequired ? "touch" : "rm -f"} /run/reboot-required`);
  }

  async listRebootOrders(): Promise<readonly string[]> {
    const running = this.swarm.machines.filter((node) => !this.#killed.has(node));
    const lists = running.map(async (node) => {
      const mark = await this.swarm.machine("ssh", node, `ls ${rebootMark} 2>/dev/null || true`);
      return mark === "" ? [] : [node];
    });
    return (await Promise.all(lists)).flat();
  }

  async reboot(node: string): Promise<void> {
    await this.swarm.machine("ssh", node, `${programs}/shoald`, "--host-shutdown");
    await this.swarm.machine("restart", node);
  }

  async inject(node: string, fault: Fault, other?: string): Promise<void> {
    const place = other === undefined ? [node] : ["--between", `${node},${other}`];
    if (fault === "kill") this.#killed.add(node);
    await this.swarm.machine(
      ...(fault === "kill" ? ["kill", node] : ["fault", ...place, ...fault.split(" ")]),
    );
  }

  async heal(node: string, fault: Fault): Promise<void> {
    await this.swarm.machine(fault === "kill" ? "start" : "heal", node);
    if (fault === "kill") this.#killed.delete(node);
  }

  async #listHoldings(): Promise<readonly string[]> {
    const lists = this.swarm.machines.map((node) =>
      listHoldings(this.swarm, node, this.#dataRoots.get(node) ?? ""),
    );
    return (await Promise.all(lists)).flat();
  }

  async findLeftovers(): Promise<readonly string[]> {
    return (await this.#listHoldings()).filter((item) => !this.#baseline.has(item));
  }

  /** Saves the nodes' logs, which are otherwise removed with the machines. */
  async saveLogs(path: string): Promise<void> {
    await writeFile(path, await this.swarm.logs(5_000));
  }
}
