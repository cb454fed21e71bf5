/** Real log archives in temporary directories, connected to each other and to a backend in memory. */

import { appendFile, link, mkdir, mkdtemp, rm, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Duplex, PassThrough } from "node:stream";
import { onTestFinished } from "vitest";
import type { LogBackend, LogSearchQuery } from "../../../../backend/logs.ts";
import { systemClock } from "../../../../io/host/system-clock.ts";
import { assert } from "../../../../lib/assert.ts";
import type { ClockDoubt, InstantMs } from "../../../../lib/clock.ts";
import { silentLog } from "../../../../lib/log.ts";
import type { Manager } from "../../../../manager/manager.ts";
import { featureLevels } from "../../../../model/feature-level.ts";
import type { Node } from "../../../../model/node.ts";
import { taskContainerId } from "../../../../model/task-container-id.ts";
import type { View } from "../../../../store/types.ts";
import type { LogAssignment } from "../../../../wire/logs.ts";
import type { LogRecord } from "../../model/search.ts";
import type { ArchivedTask, TaskContainer } from "../../node/archive.ts";
import { NodeLogs } from "../../node/node-logs.ts";
import { createScanServer } from "../../node/scan/scan-server.ts";
import { Scanner } from "../../node/scan/scanner.ts";
import { createLogBackend } from "../logs.ts";

/** The tasks are created an hour before the test, and their lines have times in seconds after that. */
export const startMs: number = Math.floor(Date.now() / 1000) * 1000 - 3_600_000;
const gibibyte = 1024 ** 3;

/** Writes a task's log as its monitor does, with `max-file=1`. */
export class TaskWriter {
  readonly #path: string;
  readonly #archive: string | null;
  #sequence = 0;

  constructor(path: string, archive: string | null) {
    this.#path = path;
    this.#archive = archive;
  }

  async rotate(): Promise<void> {
    await rm(this.#path, { force: true });
    await writeFile(this.#path, "");
    if (this.#archive) await link(this.#path, join(this.#archive, `${++this.#sequence}.log`));
  }

  async write(second: number, ...texts: string[]): Promise<void> {
    const date = new Date(startMs + second * 1000);
    const time = date.toISOString().replace(".000", "");
    const records = texts.map((text) =>
      JSON.stringify({ log: `${text}\n`, stream: "stdout", time }),
    );
    await appendFile(this.#path, `${records.join("\n")}\n`);
    await utimes(this.#path, date, date);
  }
}

export class TestNode {
  readonly id: string;
  readonly root: string;
  readonly logs: NodeLogs;
  readonly #tasks = new Map<string, { task: ArchivedTask; container: TaskContainer }>();
  readonly #connections = new Set<Duplex>();
  state: Node["state"] = "ready";
  level: number = featureLevels.operations;
  clockDoubt: ClockDoubt | null = null;
  availableBytes: number = 100 * gibibyte;

  constructor(id: string, root: string, swarm: TestSwarm, scanMsMax?: number) {
    this.id = id;
    this.root = root;
    this.logs = new NodeLogs({
      root: join(root, "logs"),
      containers: async () => [...this.#tasks.values()].map(({ container }) => container),
      findTask: (taskId) => this.#tasks.get(taskId)?.task,
      membership: () => ({ clusterId: "swarm", nodeId: id }),
      hostname: () => id,
      readSpace: async () => ({ sizeBytes: 100 * gibibyte, availableBytes: this.availableBytes }),
      connect: async ({ nodeId }) => {
        const partner = swarm.node(nodeId);
        return partner.connect((socket) => partner.logs.acceptCopies(socket, id));
      },
      scanner: new Scanner((onStep) => ({ post: createScanServer(onStep, scanMsMax), stop() {} })),
      clock: { ...systemClock, findDoubt: () => this.clockDoubt },
      log: silentLog,
    });
  }

  assign(change: Partial<LogAssignment>): void {
    const single = { needsCopy: false, partner: null, origins: [] };
    this.logs.assign({ retentionMs: 86_400_000, spaceBytes: null, ...single, ...change });
  }

  /** With `isLinked: false`, the task behaves as if an earlier release had started it. */
  async startTask(
    id: string,
    {
      isLinked = true,
      serviceLabels = {},
    }: { isLinked?: boolean; serviceLabels?: ArchivedTask["serviceLabels"] } = {},
  ): Promise<TaskWriter> {
    const task = {
      id,
      serviceId: "s1",
      serviceName: "web",
      slot: 1,
      nodeId: this.id,
      serviceLabels,
    };
    const directory = isLinked ? await this.logs.archive.register(task, startMs) : null;
    const container: TaskContainer = {
      id: taskContainerId(id),
      labels: { "com.docker.swarm.task.id": id },
      state: "running",
      createdAt: startMs as InstantMs,
      logPath: join(this.root, `${id}-json.log`),
      ...(directory && { logArchiveDirectory: directory }),
    };
    const writer = new TaskWriter(container.logPath, directory);
    await writer.rotate();
    this.#tasks.set(id, { task, container });
    return writer;
  }

  async removeTask(id: string): Promise<void> {
    await this.logs.archive.beforeRemoval(id);
    await rm(join(this.root, `${id}-json.log`));
    this.#tasks.delete(id);
  }

  /** Sends everything to the partner. */
  async copy(): Promise<void> {
    for (let round = 0; round < 4; round++) await this.logs.sender.sendRound();
  }

  connect(accept: (socket: Duplex) => void): Duplex {
    const [up, down] = [new PassThrough(), new PassThrough()];
    // The types of Node.js lack this documented form.
    const join = (readable: Duplex, writable: Duplex) =>
      Duplex.from({ readable, writable } as never);
    const server = join(up, down);
    this.#connections.add(server);
    accept(server);
    return join(down, up);
  }

  disconnect(): void {
    for (const connection of this.#connections) connection.destroy();
  }
}

export class TestSwarm {
  readonly nodes: TestNode[] = [];
  readonly #abort = new AbortController();
  #appliedIndex = 0;
  readonly #manager = { store: { view: () => this.#createView() } } as Manager;
  readonly backend: LogBackend = createLogBackend({
    swarm: { manager: () => this.#manager, state: () => null, identity: () => ({}) as never },
    store: {
      restrictedUser: null,
      linearizedState: async () => ({ manager: this.#manager, view: this.#createView() }),
    },
    clock: systemClock,
    connectToArchive: async ({ id }) =>
      this.node(id).connect((socket) => this.node(id).logs.acceptManager(socket)),
  });

  async addNode(id: string, scanMsMax?: number): Promise<TestNode> {
    const root = await mkdtemp(join(tmpdir(), "shoal-logs-"));
    await mkdir(join(root, "logs"));
    const node = new TestNode(id, root, this, scanMsMax);
    this.nodes.push(node);
    onTestFinished(async () => {
      this.#abort.abort();
      node.logs.stop();
      node.disconnect();
      await rm(root, { recursive: true, force: true, maxRetries: 3 });
    });
    return node;
  }

  node(id: string): TestNode {
    return this.nodes.find((node) => node.id === id) as TestNode;
  }

  pair(origin: TestNode, partner: TestNode): void {
    origin.assign({
      needsCopy: true,
      partner: { nodeId: partner.id, name: partner.id, address: "" },
    });
    partner.assign({ origins: [origin.id] });
  }

  open(query: Partial<LogSearchQuery>): Promise<AsyncIterable<LogRecord>> {
    const scope = { stack: null, services: [], task: null, node: null };
    const filter = { grep: null, ignoresCase: false, sinceNs: null, untilNs: null, tail: -1 };
    return this.backend.search(
      { ...scope, ...filter, follow: false, ...query },
      this.#abort.signal,
    );
  }

  async search(query: Partial<LogSearchQuery> = {}): Promise<readonly string[]> {
    const texts: string[] = [];
    for await (const record of await this.open(query)) {
      texts.push(...toTexts(record));
      // A swarm can apply an entry whenever the search waits for its client.
      this.#appliedIndex++;
    }
    return texts;
  }

  /** Like a view of the real store, it cannot be read after the next entry. */
  #createView(): View {
    const index = this.#appliedIndex;
    return { table: (name: string) => this.#table(name, index) } as unknown as View;
  }

  #table(name: string, index: number) {
    const rows = (name === "nodes" ? this.nodes : []).map(({ id, state, level }) => ({
      id,
      state,
      description: { hostname: id, featureLevel: level },
    }));
    const all = () => {
      assert(index === this.#appliedIndex, "a view is read before the next entry is applied");
      return rows;
    };
    const get = (id: string) => all().find((row) => row.id === id);
    return { all, get, by: () => [].values(), withIdPrefix: () => [] };
  }
}

/** Returns the text of a line, or a message after an exclamation mark. */
export function toTexts(record: LogRecord): readonly string[] {
  if (record.Type === "line") return [record.Text];
  const message = record.Type === "end" ? record.Truncated : record.Message;
  return message === "" ? [] : [`! ${message}`];
}
