/** A node's end of `shoal service forward`. It connects to the ports of its tasks, and counts those clients. */
import type { Duplex } from "node:stream";
import type { PortForwarder } from "../../../backend/console.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import type { Container } from "../../../model/container.ts";
import type { TrafficCount } from "../../../wire/scaling.ts";
import { nodeConnectionsMax } from "../model/limits.ts";

export interface ForwarderHost {
  getContainer(reference: string): Promise<Container>;
  /** Connects from the network namespace of `pid` to the first of `addresses` that accepts. */
  connect(pid: number, port: number, addresses: readonly string[]): Promise<Duplex>;
}

/** The counts of this many services are kept, in case that no agent collects them. */
const countedServicesMax = 1_000;

export class TaskPortForwarder implements PortForwarder {
  readonly #host: ForwarderHost;
  readonly #connections = new Set<{ readonly serviceId: string }>();
  /** The connections since the last count, by service ID. */
  readonly #opened = new Map<string, number>();

  constructor(host: ForwarderHost) {
    this.#host = host;
  }

  async connect(reference: string, port: number): Promise<Duplex> {
    const container = await this.#host.getContainer(reference);
    const { name, state, pid, labels, networks } = container;
    const refuse = (reason: string) =>
      failure("failed-precondition", `cannot connect to port ${port} of ${name}: ${reason}`);
    const serviceId = labels["com.docker.swarm.service.id"];
    if (serviceId === undefined) throw refuse("it does not belong to a service");
    if (state !== "running") throw failure("conflict", `container ${name} is not running`);
    if (container.hostNetwork)
      throw refuse("it uses the network of its node, so it has no ports of its own");
    if (container.sandboxed) throw refuse("its runtime hides its sockets from the node");
    if (this.#connections.size >= nodeConnectionsMax) {
      throw refuse(
        `its node already forwards ${nodeConnectionsMax} connections; close some of them`,
      );
    }
    const entry = { serviceId };
    this.#connections.add(entry);
    if (this.#opened.size < countedServicesMax)
      this.#opened.set(serviceId, (this.#opened.get(serviceId) ?? 0) + 1);
    try {
      const own = networks.map(({ address }) => address).filter((address) => address !== "");
      const connection = await this.#host.connect(pid, port, ["127.0.0.1", "::1", ...own]);
      return connection.once("close", () => this.#connections.delete(entry));
    } catch (error) {
      this.#connections.delete(entry);
      throw refuse(errorMessage(error));
    }
  }

  /** Returns `counts` plus the forwarded connections, by service ID. `opened` refers to the time since the previous call. */
  addCounts(
    counts: Readonly<Record<string, TrafficCount>>,
  ): Readonly<Record<string, TrafficCount>> {
    const sums = { ...counts };
    const add = (id: string, open: number, opened: number) => {
      sums[id] = { open: (sums[id]?.open ?? 0) + open, opened: (sums[id]?.opened ?? 0) + opened };
    };
    for (const { serviceId } of this.#connections) add(serviceId, 1, 0);
    for (const [serviceId, opened] of this.#opened) add(serviceId, 0, opened);
    this.#opened.clear();
    return sums;
  }
}
