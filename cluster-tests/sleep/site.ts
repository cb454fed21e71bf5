/** Services that sleep, and clients that reach them on each path without a daemon's help. */
import { readdir, readFile } from "node:fs/promises";
import type { ServiceJson } from "../../src/specs/engine-types.ts";
import { must, until } from "../lib/command.ts";
import { HttpSites } from "../lib/http-site.ts";
import type { Swarm } from "../lib/swarm.ts";

export type Path = "virtual IP" | "ingress" | "route";
export type SleepState = NonNullable<ServiceJson["SleepStatus"]>["State"];

export interface Sleeper {
  readonly name: string;
  readonly kind: "web" | "postgres";
  readonly publishedPort: number;
  readonly virtualIp: string;
}

export const sleepFlags: readonly string[] = [
  "-l",
  "shoal.scale=0-1",
  "-l",
  "shoal.sleep.after=10s",
];
/** The server is not listening for a moment after its start, as real ones are not. */
export const webCommand: readonly string[] = [
  "sh",
  "-c",
  "echo $VERSION >/www/index.html; sleep 0.05; exec httpd -f -p 80 -h /www",
];
const clientTimeoutSeconds = 70;

export class SleepSite {
  readonly sites: HttpSites;
  readonly #swarm: Swarm;
  /** The host's process ID of a container on the network `apps`, by machine. */
  readonly #clientPids = new Map<string, string>();
  #nextPort = 8_100;

  constructor(swarm: Swarm) {
    this.#swarm = swarm;
    this.sites = new HttpSites(swarm);
  }

  async open(): Promise<void> {
    const swarm = this.#swarm;
    await this.sites.services.docker("network", "create", "-d", "overlay", "--attachable", "apps");
    this.sites.addresses = [...(await swarm.addresses()).values()];
    for (const machine of swarm.machines) {
      const marker = `client-of-${machine}-${process.pid}`;
      const flags = ["--network", "apps", "--stop-signal", "KILL", "-e", `${marker}=1`];
      await swarm.docker(machine, "run", "-d", ...flags, "busybox", "sleep", "1d");
      this.#clientPids.set(machine, await findSleepProcess(marker));
    }
  }

  async createWeb(name: string, ...flags: string[]): Promise<Sleeper> {
    const publishedPort = this.#nextPort++;
    const paths = ["--network", "apps", "-p", `${publishedPort}:80`];
    const all = [...sleepFlags, ...paths, "-l", `shoal.http=${name}.test:80`, "-e", "VERSION=1"];
    await this.sites.services.create(name, [...all, ...flags], ...webCommand);
    this.sites.ca ||= await until("the swarm's CA", () => this.sites.shoal("http", "ca"));
    await this.sites.served(`${name}.test`);
    return { name, kind: "web", publishedPort, virtualIp: await this.findVirtualIp(name) };
  }

  async createPostgres(name: string): Promise<Sleeper> {
    const { services } = this.sites;
    const publishedPort = this.#nextPort++;
    const flags = `--name ${name} --network apps -p ${publishedPort}:5432 --stop-signal INT
      -e POSTGRES_PASSWORD_FILE=/etc/group --mount src=${name},dst=/var/lib/postgresql/data
      --health-interval 10s --health-start-period 5m --health-start-interval 200ms`.split(/\s+/);
    const head = ["service", "create", "-d", "--no-resolve-image", ...sleepFlags, ...flags];
    await services.docker(...head, "--health-cmd", "pg_isready --host=127.0.0.1", "postgres:15");
    await services.settled(name, 1, 120_000);
    return { name, kind: "postgres", publishedPort, virtualIp: await this.findVirtualIp(name) };
  }

  async findVirtualIp(name: string): Promise<string> {
    const { services } = this.sites;
    const id = await services.docker("network", "inspect", "-f", "{{.Id}}", "apps");
    const format = `{{range .Endpoint.VirtualIPs}}{{if eq .NetworkID "${id}"}}{{.Addr}}{{end}}{{end}}`;
    const text = await services.docker("service", "inspect", "-f", format, name);
    return text.replace(/\/.*/, "");
  }

  /** Returns the page of a web service, or the result of `sql`. The client makes a single attempt. */
  async visit(service: Sleeper, path: Path, machineIndex: number, sql = ""): Promise<string> {
    const nodeAddress = this.sites.addresses[machineIndex] ?? "";
    if (path === "route") {
      const signal = AbortSignal.timeout(clientTimeoutSeconds * 1_000);
      const { status } = await this.sites.get(nodeAddress, `${service.name}.test`, { signal });
      if (status !== 200) throw new Error(`the status is ${status}`);
      return "";
    }
    const isWeb = service.kind === "web";
    const [host, port] =
      path === "ingress"
        ? [nodeAddress, service.publishedPort]
        : [service.virtualIp, isWeb ? 80 : 5432];
    const client = isWeb
      ? ["/bin/busybox", "wget", "-Y", "off", "-qO-", `http://${host}:${port}/`]
      : ["psql", "-h", host, "-p", String(port), "-U", "postgres", "-qAtc", sql];
    const pid = this.#clientPids.get(this.#swarm.machines[machineIndex] ?? "") ?? "";
    const [program = "", ...args] =
      path === "ingress" ? client : ["nsenter", "-t", pid, "-n", ...client];
    const env = { PGPASSWORD: "root:x:0:", PGSSLMODE: "disable" };
    return await must(program, args, { env, timeoutMs: clientTimeoutSeconds * 1_000 });
  }

  /** Returns the states by service name, from the first manager that answers. */
  async readStates(): Promise<ReadonlyMap<string, SleepState>> {
    for (const manager of this.#swarm.managers) {
      const rows = await this.#swarm
        .api<ServiceJson[]>(manager, "/services", 1_000)
        .catch(() => null);
      if (rows === null) continue;
      return new Map(rows.map((row) => [row.Spec.Name ?? "", row.SleepStatus?.State ?? "awake"]));
    }
    return new Map();
  }

  /** Waits until the service is asleep and its task has stopped. */
  async asleep(name: string): Promise<void> {
    const isAsleep = async () => (await this.readStates()).get(name) === "asleep" || null;
    await until(`${name} to sleep`, isAsleep, 90_000);
    await this.sites.services.until(name, "no running task", (rows) =>
      rows.every(({ Status }) => Status.State !== "running") ? true : null,
    );
  }
}

async function findSleepProcess(marker: string): Promise<string> {
  for (const pid of (await readdir("/proc")).filter((name) => /^\d+$/.test(name))) {
    const environment = await readFile(`/proc/${pid}/environ`, "utf8").catch(() => "");
    if (environment.includes(marker)) return pid;
  }
  throw new Error(`no process has the variable ${marker}`);
}
