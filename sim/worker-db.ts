/**
 * A simulated worker database. Writes are atomic and ordered, and a power loss may discard those
 * that were not synced.
 */

import { defaultDataPathPort } from "../src/model/defaults.ts";
import type { Network } from "../src/model/network.ts";
import type { TaskStatus } from "../src/model/task.ts";
import { isTerminal } from "../src/model/task-state.ts";
import type { AssignedTask, NetworkPeer, ServiceEndpoint } from "../src/wire/session.ts";
import type { WorkerDb } from "../src/worker/worker-db.ts";
import type { SimRandom } from "./random.ts";
import type { Process, World } from "./world.ts";

interface Rows {
  revision: number;
  dataPathPort: number;
  readonly tasks: Map<string, AssignedTask>;
  readonly statuses: Map<string, TaskStatus>;
  readonly networks: Map<string, Network>;
  readonly peers: Map<string, NetworkPeer>;
  readonly endpoints: Map<string, ServiceEndpoint>;
}
type Write = (rows: Rows) => void;

/** The maximum duration of a write, in ms. */
const writeMsMax = 5;

export class SimWorkerDb {
  readonly #world: World;
  readonly #random: SimRandom;
  readonly #host: string;
  readonly #synced: Rows = emptyRows();
  #unsynced: Write[] = [];
  /** The writes that are queued but not yet written. */
  #pending: { readonly write: Write; readonly synced: boolean; readonly done: () => void }[] = [];
  #busy = false;

  constructor(world: World, random: SimRandom, host: string) {
    this.#world = world;
    this.#random = random;
    this.#host = host;
  }

  /** Simulates a daemon crash. Writes that have not reached the kernel are lost. */
  crash(): void {
    const survivingCount = this.#random.below(this.#pending.length + 1);
    for (const pending of this.#pending.slice(0, survivingCount))
      this.#unsynced.push(pending.write);
    this.#pending = [];
    this.#busy = false;
  }

  /** Simulates a power loss. A random prefix of the unsynced writes survives. */
  powerOff(): void {
    this.crash();
    this.#unsynced.length = this.#random.below(this.#unsynced.length + 1);
  }

  /** Opens the database for one run of the daemon. */
  open(process: Process): WorkerDb {
    const enqueueWrite = (write: Write, synced: boolean): Promise<void> =>
      new Promise((resolve) => {
        if (!process.alive) return;
        const done = (): void => {
          this.#world.schedule(this.#world.now(), `${this.#host}:db`, resolve, process);
        };
        this.#pending.push({ write, synced, done });
        this.#processQueue(process);
      });
    return {
      load: async () => {
        const rows = this.#currentRows();
        return {
          revision: rows.revision,
          dataPathPort: rows.dataPathPort,
          tasks: [...rows.tasks.values()],
          statuses: [...rows.statuses].map(([taskId, status]) => ({ taskId, status })),
          networks: [...rows.networks.values()],
          peers: [...rows.peers.values()],
          endpoints: [...rows.endpoints.values()],
        };
      },
      saveAssignment: (change) =>
        enqueueWrite((rows) => {
          rows.revision = change.revision;
          for (const task of change.putTasks) rows.tasks.set(task.id, task);
          for (const network of change.putNetworks) rows.networks.set(network.id, network);
          for (const id of change.removeNetworks) rows.networks.delete(id);
          for (const peer of change.putPeers) rows.peers.set(peer.key, peer);
          for (const key of change.removePeers) rows.peers.delete(key);
          for (const item of change.putEndpoints) rows.endpoints.set(item.key, item);
          for (const key of change.removeEndpoints) rows.endpoints.delete(key);
        }, true),
      saveDataPathPort: (port) =>
        enqueueWrite((rows) => {
          rows.dataPathPort = port;
        }, true),
      saveStatus: (taskId, status) =>
        enqueueWrite((rows) => rows.statuses.set(taskId, status), isTerminal(status.state)),
      forgetTask: (taskId) =>
        enqueueWrite((rows) => {
          rows.tasks.delete(taskId);
          rows.statuses.delete(taskId);
        }, false),
      close: async () => {},
    };
  }

  #processQueue(process: Process): void {
    if (this.#busy || this.#pending.length === 0) return;
    this.#busy = true;
    const due = this.#world.after(this.#random.between(0, writeMsMax));
    this.#world.schedule(due, `${this.#host}:db`, () => {
      if (!process.alive) return;
      this.#busy = false;
      const next = this.#pending.shift();
      if (next === undefined) return;
      this.#unsynced.push(next.write);
      if (next.synced) {
        for (const write of this.#unsynced) write(this.#synced);
        this.#unsynced = [];
      }
      next.done();
      this.#processQueue(process);
    });
  }

  #currentRows(): Rows {
    const { tasks, statuses, networks, peers, endpoints, revision, dataPathPort } = this.#synced;
    const rows: Rows = {
      revision,
      dataPathPort,
      tasks: new Map(tasks),
      statuses: new Map(statuses),
      networks: new Map(networks),
      peers: new Map(peers),
      endpoints: new Map(endpoints),
    };
    for (const write of this.#unsynced) write(rows);
    return rows;
  }
}

function emptyRows(): Rows {
  return {
    revision: 0,
    dataPathPort: defaultDataPathPort,
    tasks: new Map(),
    statuses: new Map(),
    networks: new Map(),
    peers: new Map(),
    endpoints: new Map(),
  };
}
