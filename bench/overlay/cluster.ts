/**
 * A small swarm whose containers include the load generator. They act as servers, and as a client
 * that is driven by `docker exec`.
 */
import { copyFile, mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { checkout, must, run } from "../../cluster-tests/lib/command.ts";
import { busyboxTar, Swarm } from "../../cluster-tests/lib/swarm.ts";

/**
 * The load generator, built by script/bench. It is statically linked so that it runs in any
 * container.
 */
export const traffic: string = join(checkout, "native/target/release/examples/traffic");
export const port = 9000;
/** A timeout that is longer than any measurement. */
const loadTimeoutMs = 180_000;

export interface Load {
  readonly answered: number;
  readonly failed: number;
  readonly firstFailure: string | null;
  readonly slowestMs: number;
  readonly perSecond: number;
}

/**
 * Writes an image archive with busybox and the load generator into `storage`, and returns its path.
 */
export async function trafficImage(storage: string): Promise<string> {
  const tar = await busyboxTar(storage);
  const folder = join(storage, "traffic");
  await mkdir(join(folder, "bin"), { recursive: true });
  await copyFile(traffic, join(folder, "bin/traffic"));
  await must("tar", ["-C", folder, "-rf", tar, "./bin/traffic"]);
  await rm(folder, { recursive: true });
  return tar;
}

export class LoadedSwarm {
  readonly swarm: Swarm;
  readonly manager: string;

  private constructor(swarm: Swarm) {
    this.swarm = swarm;
    this.manager = swarm.managers[0] ?? "";
  }

  static async create(name: string, managers: number, workers: number): Promise<LoadedSwarm> {
    const loaded = new LoadedSwarm(await Swarm.create(name, managers, workers));
    try {
      await loaded.#load();
    } catch (error) {
      await loaded.swarm.destroy();
      throw error;
    }
    return loaded;
  }

  /** Loads the `traffic` image, which has busybox and the load generator, on every node. */
  async #load(): Promise<void> {
    const { swarm } = this;
    const tar = await trafficImage(swarm.storage);
    for (const machine of swarm.machines) await swarm.docker(machine, "import", tar, "traffic:1");
  }

  async service(name: string, flags: readonly string[], ...command: string[]): Promise<void> {
    const head = ["service", "create", "--detach", "--no-resolve-image", "--name", name];
    await this.swarm.docker(this.manager, ...head, ...flags, "traffic:1", ...command);
  }

  /** Returns the virtual IP of a service on its own network, not on the ingress network. */
  async virtualAddress(name: string, network: string): Promise<string> {
    const { Id } = await this.swarm.api<{ Id: string }>(this.manager, `/networks/${network}`);
    const service = await this.swarm.api<{
      Endpoint: { VirtualIPs?: readonly { NetworkID: string; Addr: string }[] };
    }>(this.manager, `/services/${name}`);
    const found = service.Endpoint.VirtualIPs?.find((one) => one.NetworkID === Id);
    if (found === undefined) throw new Error(`service ${name} has no address on ${network}`);
    return found.Addr.replace(/\/.*/, "");
  }

  /**
   * Runs the load generator in the container of a single-task service on `machine`, and returns its
   * output.
   */
  async inTask(machine: string, service: string, ...args: string[]): Promise<string> {
    const filter = `label=com.docker.swarm.service.name=${service}`;
    const container = await this.swarm.docker(machine, "ps", "-q", "--filter", filter);
    return await must("docker", ["exec", container, "traffic", ...args], {
      env: this.swarm.dockerEnvironment(machine),
      timeoutMs: loadTimeoutMs,
    });
  }

  /** Runs the load generator directly on the node. */
  async onMachine(machine: string, ...args: string[]): Promise<string> {
    const words = ["machine", "ssh", machine, "--", traffic, ...args];
    return await must(join(checkout, "bin/shoal"), words, {
      env: { MACHINE_STORAGE_PATH: this.swarm.storage },
      timeoutMs: loadTimeoutMs,
    });
  }
}

/** Runs the load generator outside of all nodes. */
export async function outside(...args: string[]): Promise<Load> {
  const { code, out, err } = await run(traffic, args, { timeoutMs: loadTimeoutMs });
  if (code !== 0) throw new Error(`traffic ${args.join(" ")}: exit ${code} ${err}`);
  return JSON.parse(out) as Load;
}
