/** Deploys large changes to servers with small disks. At full size, one takes 50 deployments. */

import { randomBytes } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { diskThresholds } from "../../src/model/disk-level.ts";
import { isLong, programs, run } from "../lib/command.ts";
import { isFullSize } from "../lib/matrix.ts";
import { Swarm } from "../lib/swarm.ts";

const megabyte = 1_000_000;
const deployments = isFullSize ? 50 : 6;

interface Disk {
  readonly Size: number;
  readonly Available: number;
  readonly Used: { readonly images: number };
}

class Site {
  readonly swarm: Swarm;
  readonly server: string;
  version = 0;
  readonly #directory: string;
  #address = "";

  constructor(name: string, workers: number) {
    this.swarm = new Swarm(name, 1, workers);
    this.server = this.swarm.machines[0] ?? "";
    this.#directory = join(this.swarm.storage, "shop");
  }

  async start(disk: string): Promise<void> {
    onTestFinished(() => this.swarm.destroy(), 120_000);
    await this.swarm.make("--disk", disk);
    await this.swarm.loadBusybox();
    this.#address = (await this.swarm.addresses()).get(this.server) ?? "";
    await mkdir(this.#directory, { recursive: true });
    const web = {
      build: ".",
      init: true,
      command: ["httpd", "-f", "-p", "80", "-h", "/www"],
      ports: ["8080:80"],
      healthcheck: { test: "wget -qO- 127.0.0.1/version", interval: "200ms", retries: 100 },
      deploy: {
        update_config: { order: "start-first", monitor: "1ms" },
        rollback_config: { order: "start-first", monitor: "1ms" },
        placement: { constraints: ["node.role==manager"] },
      },
    };
    await writeFile(join(this.#directory, "compose.yaml"), JSON.stringify({ services: { web } }));
  }

  async shoal(code: number, ...args: string[]): Promise<string> {
    const env = this.swarm.dockerEnvironment(this.server);
    const result = await run(join(programs, "shoal"), args, { env, timeoutMs: 180_000 });
    expect(result.code, result.out + result.err).toBe(code);
    return result.out + result.err;
  }

  /** Deploys the next version, with a file of random data that COPY copies or that RUN writes. */
  async deploy(how: "COPY" | "RUN", bytes: number, code = 0): Promise<string> {
    const step = how === "COPY" ? "COPY data /data" : `RUN head -c ${bytes} /dev/urandom >/data`;
    const files = {
      Dockerfile: `FROM busybox\nCOPY version /www/version\n${step}\n`,
      version: String(++this.version),
      data: randomBytes(how === "COPY" ? bytes : 1),
    };
    for (const [name, content] of Object.entries(files))
      await writeFile(join(this.#directory, name), content);
    const file = join(this.#directory, "compose.yaml");
    return await this.shoal(code, "stack", "deploy", "-f", file, "shop");
  }

  async request(): Promise<string> {
    const url = `http://${this.#address}:8080/version`;
    const options = { headers: { connection: "close" }, signal: AbortSignal.timeout(10_000) };
    return await (await fetch(url, options)).text();
  }

  async readDisk(machine: string = this.server): Promise<Disk> {
    return JSON.parse(await this.shoal(0, "node", "df", "--format", "json", machine))[0].Disk;
  }

  /** Leaves only this much free space above the reserve. */
  async fill(machine: string, megabytes: number): Promise<void> {
    const { Size, Available } = await this.readDisk(machine);
    const bytes = Available - diskThresholds(Size).fullUntil - megabytes * megabyte;
    const path = join(this.swarm.storage, "machines", machine, "data", `ballast-${this.version}`);
    await this.swarm.machine("ssh", machine, `fallocate -l ${bytes} ${path}`);
  }

  async listRestorable(): Promise<readonly string[]> {
    const format = ["--format", "{{.Revision}} {{.Details}}"];
    const lines = (await this.shoal(0, "stack", "history", ...format, "shop")).trim().split("\n");
    return lines.map((line) => line.trim()).filter((line) => /^\d+$/.test(line));
  }
}

test.runIf(isLong)(
  "old revisions make room for a build, and the previous one can be restored",
  async () => {
    const site = new Site("small", 0);
    await site.start("400m");
    for (let count = 0; count < 3; count++) await site.deploy("RUN", 40 * megabyte);
    expect(await site.shoal(0, "node", "df")).toMatch(/images of old revisions +shop +40MB/);
    await site.fill(site.server, 40);
    expect(await site.deploy("COPY", 20 * megabyte)).toMatch(/removed .*40 MB of images of old/);
    expect(await site.shoal(1, "stack", "rollback", "--to", "1", "shop")).toContain(
      '"shoal stack rollback --to 3 shop"',
    );
    expect(await site.listRestorable()).not.toContain("1");
    expect(await site.deploy("RUN", 300 * megabyte, 1)).toContain("ran out of disk space");
    expect(await site.listRestorable()).toEqual(["3", "4"]);
    // The containers of the finished tasks outlive their images.
    const containers = await site.swarm.docker(site.server, "ps", "-asq");
    await site.swarm.docker(site.server, "inspect", "--size", ...containers.split("\n"));
    expect(containers.split("\n")).toHaveLength(4);
    await site.shoal(0, "stack", "rollback", "--wait", "shop");
    expect(await site.request()).toBe("3");
  },
  180_000,
);

test.runIf(isLong)(
  "a build moves to a node with room, and a copy is neither unpacked nor stored in the reserve",
  async () => {
    const site = new Site("roomy", 1);
    await site.start("600m");
    const [server = "", worker = ""] = site.swarm.machines;
    const constraint = "node.role==manager";
    await site.shoal(0, "swarm", "update", "--build-constraint-add", constraint);
    await site.deploy("RUN", 40 * megabyte);
    expect((await site.readDisk(worker)).Used.images).toBeLessThan(50 * megabyte);
    const [id = ""] = (await site.swarm.docker(worker, "images", "-q", "shoal-source")).split("\n");
    const output = await site.swarm.docker(worker, "run", "--rm", id, "cat", "/www/version");
    expect(output).toBe("1");
    await site.shoal(0, "swarm", "update", "--build-constraint-rm", constraint);

    await site.fill(server, 100);
    expect(await site.deploy("COPY", 40 * megabyte)).toContain(`on node ${worker}`);
    await site.deploy("RUN", 1);
    const image = (await site.swarm.docker(worker, "images", "-q", "shoal-source")).split("\n");
    const before = await site.readDisk(worker);
    await site.swarm.docker(worker, "image", "rm", "-f", ...new Set(image));
    expect(before.Used.images - (await site.readDisk(worker)).Used.images).toBeGreaterThan(
      150 * megabyte,
    );

    await site.shoal(0, "swarm", "update", "--build-constraint-add", "node.role==worker");
    expect(await site.deploy("RUN", 200 * megabyte, 1)).toMatch(
      new RegExp(`node ${server}: the image needs 200 MB .* above its reserve`),
    );
    const { Size, Available } = await site.readDisk();
    expect(Available).toBeGreaterThan(diskThresholds(Size).fullUntil);
    await site.shoal(0, "service", "scale", "-d", "shop_web=2");
  },
  240_000,
);

test.runIf(isLong)(
  "a disk of 2 GB takes many deployments of 100 MB without a failed build or request",
  async ({ annotate }) => {
    const site = new Site("fifty", 0);
    await site.start("2g");
    await site.deploy("RUN", 100 * megabyte);
    const requests = { count: 0, errors: [] as unknown[], isStopped: false };
    const load = (async () => {
      for (; !requests.isStopped; requests.count++) {
        const text = await site.request().catch((error: Error) => String(error.cause ?? error));
        if (!/^\d+$/.test(text)) requests.errors.push([site.version, text]);
        await setTimeout(50);
      }
    })();
    let leastFreeBytes = Number.POSITIVE_INFINITY;
    try {
      while (site.version < deployments) {
        await site.deploy(site.version % 6 < 3 ? "RUN" : "COPY", 100 * megabyte);
        expect(await site.request()).toBe(String(site.version));
        leastFreeBytes = Math.min(leastFreeBytes, (await site.readDisk()).Available);
      }
      const restorable = await site.listRestorable();
      await annotate(`${restorable.length} restorable revisions, ${leastFreeBytes} bytes free`);
      await site.shoal(0, "stack", "rollback", "--wait", "shop");
      expect(await site.request()).toBe(String(deployments - 1));
    } finally {
      requests.isStopped = true;
      await load;
    }
    await annotate(`${requests.count} requests`);
    expect(requests.errors).toEqual([]);
  },
  1_800_000,
);
