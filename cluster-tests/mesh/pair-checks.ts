/** Checks each kind of traffic between each pair of nodes. It works on machines and on stock guests. */
import { expect } from "vitest";
import type { NodePathsJson } from "../../src/features/mesh/model/status.ts";
import { until } from "../lib/command.ts";
import { page } from "../lib/visitors.ts";

/** The text that the services serve, for which a capture is searched. */
export const secretText = "words-that-must-stay-private";
const pageBytes = 200_000;
const firstPort = 7000;

export interface MeshSite {
  /** The host names of the nodes. The first one is a manager. All have the image `busybox`. */
  readonly nodes: readonly string[];
  /** Each runs a command that must succeed, and returns its trimmed output. */
  docker(node: string, ...args: string[]): Promise<string>;
  shoal(...args: string[]): Promise<string>;
  /** Returns the address at which the test reaches a node. */
  address(node: string): Promise<string>;
  /** The time limit of each wait. */
  readonly waitMs: number;
}

export class PairChecks {
  readonly #site: MeshSite;
  readonly #manager: string;

  constructor(site: MeshSite) {
    this.#site = site;
    this.#manager = site.nodes[0] ?? "";
  }

  /** Starts `web-NODE` on each node. It serves a page on port 80, and ten lines a second on port 81. */
  async deploy(flags: { readonly hasRoutes: boolean }, ...networkFlags: string[]): Promise<void> {
    await this.#docker("network", "create", "-d", "overlay", ...networkFlags, "front");
    for (const [index, node] of this.#site.nodes.entries()) {
      const script = `yes ${node} ${secretText} | head -c ${pageBytes} > /www/index.html
        nc -ll -p 81 -e sh -c 'while echo ${secretText}; do usleep 100000; done' &
        echo started on ${node}; exec httpd -f -h /www`;
      const route = flags.hasRoutes ? ["--label", `shoal.http=${node}.test:80`] : [];
      const ports = ["--network", "front", "-p", `${firstPort + index}:80`, ...route];
      await this.#create(`web-${node}`, node, ...ports, "busybox", "sh", "-c", script);
    }
    for (const node of this.#site.nodes) await this.container(`web-${node}`, node);
  }

  /** Waits for a service's task to run on a node, and returns its container's ID. */
  container(service: string, node: string): Promise<string> {
    const filter = `label=com.docker.swarm.service.name=${service}`;
    const look = async () => (await this.#site.docker(node, "ps", "-q", "-f", filter)) || null;
    return this.#until(`${service} to run on ${node}`, look);
  }

  /** Runs a script in a node's web task, through the manager. */
  async exec(node: string, script: string, ...flags: string[]): Promise<string> {
    const container = await this.container(`web-${node}`, node);
    return await this.#docker("exec", ...flags, container, "sh", "-c", script);
  }

  /** Returns the type of each path, with keys such as "m1 w2". */
  async pathTypes(): Promise<Record<string, string>> {
    const paths = (await this.paths()).flatMap(({ Hostname: from, Paths }) =>
      Paths.map(({ Hostname: to, Type }) => [`${from} ${to}`, Type]),
    );
    return Object.fromEntries(paths);
  }

  async paths(...nodes: string[]): Promise<readonly NodePathsJson[]> {
    return JSON.parse(await this.#site.shoal("node", "paths", "--format", "json", ...nodes));
  }

  async checkVirtualIpsAndExec(): Promise<void> {
    const { nodes, waitMs } = this.#site;
    for (const from of nodes) {
      const fetch = `timeout ${waitMs / 3_000} wget -qO /tmp/page http://web-$to/`;
      const script = `for to in ${nodes.join(" ")}; do ${fetch} && head -1 /tmp/page && wc -c < /tmp/page; done`;
      const expected = nodes.map((to) => `${to} ${secretText}\n${pageBytes}`).join("\n");
      await this.#until(`${from} to reach all services`, async () => {
        expect(await this.exec(from, script)).toBe(expected);
        return true;
      });
    }
  }

  checkIngress(): Promise<void> {
    return this.#checkPages((to) => firstPort + this.#site.nodes.indexOf(to));
  }

  async checkHttps(): Promise<void> {
    const ca = await this.#until("the swarm's CA", () => this.#site.shoal("http", "ca"));
    await this.#checkPages((to) => ({ name: `${to}.test`, ca }));
  }

  async checkLogs(): Promise<void> {
    for (const node of this.#site.nodes) {
      const read = () => this.#docker("service", "logs", "--raw", `web-${node}`);
      const logs = await this.#until(`the logs of ${node}`, read);
      expect(logs).toContain(`started on ${node}`);
    }
  }

  /**
   * Pushes an image to one node's own registry at `registry`, a loopback address. The other node can
   * then get it only from the first.
   */
  async checkImageCopies(registry: string): Promise<void> {
    for (const [index, [from, to]] of this.#pairs().entries()) {
      const name = `copy-${index}`;
      const image = `${registry}/${name}`;
      const docker = (...args: string[]) => this.#site.docker(from, ...args);
      const write = "head -c 300000 /dev/urandom > /content";
      await docker("run", "--name", name, "--network", "none", "busybox", "sh", "-c", write);
      await docker("commit", name, image);
      const [digest] = /sha256:\w{64}/.exec(await docker("push", image)) ?? [];
      await this.#create(name, from, `${image}@${digest}`, "sleep", "1d");
      await this.container(name, from);
      await this.#move(name, from, to);
      await this.container(name, to);
      await this.#docker("service", "rm", name);
    }
  }

  /** Moves a volume from each node to each later one. */
  async checkVolumeMoves(): Promise<void> {
    for (const [index, [from, to]] of this.#pairs().entries()) {
      const name = `data-${index}`;
      const mount = `source=${name},target=/data,volume-label=shoal.volume=follow`;
      const script = `[ -e /data/file ] || yes ${from} ${secretText} | head -c 1000000 > /data/file; touch /tmp/ready; exec sleep 1d`;
      await this.#create(name, from, "--mount", mount, "busybox", "sh", "-c", script);
      const read = async (node: string) => {
        const check =
          "until [ -e /tmp/ready ]; do usleep 50000; done; head -1 /data/file; wc -c < /data/file";
        return await this.#docker("exec", await this.container(name, node), "sh", "-c", check);
      };
      await read(from);
      await this.#move(name, from, to);
      expect(await read(to)).toBe(`${from} ${secretText}\n1000000`);
      await this.#docker("service", "rm", name);
    }
  }

  /** Returns each pair once. The later node is the source, so that managers hold nothing at first. */
  #pairs(): readonly (readonly [string, string])[] {
    const { nodes } = this.#site;
    return nodes.flatMap((to, index) => nodes.slice(index + 1).map((from) => [from, to] as const));
  }

  async #checkPages(source: (to: string) => Parameters<typeof page>[1]): Promise<void> {
    for (const from of this.#site.nodes) {
      const address = await this.#site.address(from);
      for (const to of this.#site.nodes) {
        const text = await this.#until(`${to} through ${from}`, () => page(address, source(to)));
        expect(text.startsWith(`${to} ${secretText}`) && text.length >= pageBytes - 1).toBe(true);
      }
    }
  }

  #create(name: string, node: string, ...rest: string[]): Promise<string> {
    const flags = ["--stop-signal", "KILL", "--constraint", `node.hostname==${node}`];
    return this.#docker(
      "service",
      "create",
      "-d",
      "--no-resolve-image",
      "--name",
      name,
      ...flags,
      ...rest,
    );
  }

  #move(name: string, from: string, to: string): Promise<string> {
    const flags = [
      "--constraint-rm",
      `node.hostname==${from}`,
      "--constraint-add",
      `node.hostname==${to}`,
    ];
    return this.#docker("service", "update", "-d", "--no-resolve-image", ...flags, name);
  }

  #docker(...args: string[]): Promise<string> {
    return this.#site.docker(this.#manager, ...args);
  }

  #until<T>(what: string, look: () => Promise<T | null>): Promise<T> {
    return until(what, look, this.#site.waitMs);
  }
}
