/** Nodes with real files and a test clock, whose tasks and proxies are scripted. */
import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import type { HistoryBackend, HistoryQuery, SeriesQuery } from "../../../backend/history.ts";
import { after, type Clock } from "../../../lib/clock.ts";
import { silentLog } from "../../../lib/log.ts";
import { runToCompletion } from "../../../lib/steps.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import type { Node } from "../../../model/node.ts";
import type { ProxyHost, ProxyService } from "../../../wire/http.ts";
import { getStack, type UserSpec } from "../../access/model/user.ts";
import { RouteFixture } from "../../http/control/testing/route-fixture.ts";
import { noTraffic, type RouteTraffic } from "../../http/model/traffic.ts";
import { createHistoryBackend } from "../backend/history.ts";
import { SwarmMeter } from "../control/swarm-meter.ts";
import type { HistoryRequest, Subject } from "../model/batch.ts";
import type { SeriesListJson } from "../model/json.ts";
import { Recorder } from "../node/recorder.ts";
import { type AskNode, Collector } from "../store/collector.ts";
import { HistoryStore } from "../store/history-store.ts";

export const everything: HistoryQuery = { since: null, until: null, stack: null, service: null };
const random = createTestRandom();

export function createDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "shoal-history-"));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** Both nodes are managers, and n1 is the leader. */
export class HistorySwarm extends RouteFixture {
  readonly n1: TestNode = new TestNode(this, "n1");
  readonly n2: TestNode = new TestNode(this, "n2");

  /** Passes whole minutes. The nodes whose daemon runs measure and collect after each. */
  async pass(minutes: number, eachSecond: (second: number) => void = () => {}): Promise<void> {
    const { clock } = this.cluster;
    const running = () => [this.n1, this.n2].filter(({ isRunning }) => isRunning);
    for (let count = 0; count < minutes; count++) {
      do {
        eachSecond(Math.floor(clock.now() / 1000) % 60);
        await clock.advance(1000 - (clock.now() % 1000));
        for (const node of running()) node.poll();
      } while (clock.now() % 60_000 !== 0);
      for (const node of running()) await node.recorder.measure();
      for (const node of running()) await node.collector.collect();
    }
  }

  subjectOf(name: string): Subject {
    const { id, spec } = this.service(name);
    return { kind: "service", id, name, stack: getStack(spec.labels) ?? "", detail: "" };
  }
}

export class TestNode {
  readonly directory: string = createDirectory();
  readonly logPath: string = join(this.directory, "access.log");
  readonly disk = { sizeBytes: 1e11, availableBytes: 5e10, usedBytes: 5e10 };
  isRunning = true;
  isReachable = true;
  clockOffsetMs = 0;
  recorder!: Recorder;
  store!: HistoryStore;
  collector!: Collector;
  readonly #swarm: HistorySwarm;
  readonly #id: string;
  readonly #clock: Clock;
  readonly #table = {
    hosts: new Map<string, ProxyHost>(),
    services: new Map<string, ProxyService>(),
  };
  #tasks: { service: Subject; startedAt: number }[] = [];
  #traffic: readonly RouteTraffic[] | null = [];

  constructor(swarm: HistorySwarm, id: string) {
    [this.#swarm, this.#id] = [swarm, id];
    const { clock } = swarm.cluster;
    this.#clock = { ...clock, now: () => after(clock.now(), this.clockOffsetMs) };
    swarm.cluster.setNode(id, { manager: { raftId: id, address: "" } as Node["manager"] });
    this.restart();
  }

  /** Starts a new daemon, as after a crash. */
  restart(): void {
    const [{ directory }, clock, swarm, nodeId] = [this, this.#clock, this.#swarm, this.#id];
    const shared = { clock, log: silentLog };
    const meter = new SwarmMeter(clock.now() / 1000);
    mkdirSync(directory, { recursive: true });
    swarm.cluster.store.watch(({ changes }) => meter.observe(changes, swarm.view, nodeId === "n1"));
    this.isRunning = true;
    this.#traffic = null;
    this.recorder = new Recorder({
      ...shared,
      directory,
      accessLogPath: this.logPath,
      nodeId: () => nodeId,
      tasks: { observe: async () => this.#observe() },
      readHost: async () => ({
        hostname: nodeId,
        cpus: 4,
        cpuSeconds: clock.now() / 1000,
        memoryBytes: 2 ** 32,
        memoryAvailableBytes: 2 ** 30,
        disk: this.disk,
      }),
      measureSwarm: async (into, period) =>
        runToCompletion(meter.measure(into, period, swarm.view, nodeId === "n1")),
      random,
    });
    this.store = new HistoryStore({
      ...shared,
      directory: join(directory, "blocks"),
      readSpace: async () => this.disk,
    });
    const ask = (({ id }, request) => swarm[id as "n1"].#serve(request)) as AskNode;
    this.collector = new Collector({
      store: this.store,
      clusterId: "c",
      nodeId,
      view: () => swarm.view,
      ask,
      clock,
    });
  }

  /** The task uses half a CPU and 100 MiB, and is throttled half of the time. */
  run(service: string): void {
    this.#tasks.push({
      service: this.#swarm.subjectOf(service),
      startedAt: this.#clock.now() / 1000,
    });
  }

  stopTasks(): void {
    this.#tasks = [];
  }

  /** The response takes 20 ms. */
  request(service: string, uri: string, status = 200): void {
    const { id: serviceId, stack } = this.#swarm.subjectOf(service);
    const host = `${stack}.test`;
    const routes = [{ path: "", target: { kind: "service", serviceId, port: 80 } }] as const;
    this.#table.hosts.set(host, {
      name: host,
      stack,
      routes,
      isHttps: false,
      answersChallenges: false,
      pem: null,
    });
    this.#table.services.set(serviceId, { name: service } as ProxyService);
    const log = JSON.stringify({
      service,
      id: serviceId,
      host: `${host}:443`,
      uri,
      status,
      ms: 20,
    });
    appendFileSync(
      this.logPath,
      `${JSON.stringify({ log, stream: "stdout", time: new Date(this.#clock.now() + 1) })}\n`,
    );
    const counts = {
      statuses: noTraffic.statuses.with(Math.floor(status / 100) - 1, 1),
      latencies: noTraffic.latencies.with(2, 1),
      totalMs: 20,
    };
    this.#traffic &&= [...this.#traffic, { route: host, serviceId, isCanary: false, counts }];
  }

  removeRoutes(): void {
    this.#table.hosts.clear();
    this.#table.services.clear();
  }

  poll(): void {
    this.recorder.noteCounters(this.#traffic, this.#table);
    this.#traffic = [];
  }

  backend(user: UserSpec | null = null): HistoryBackend {
    const { store, collector } = this;
    const source = {
      read: (name: string) => {
        // Raft applies entries while a query waits for the disk.
        this.#swarm.cluster.setNode(this.#id, {});
        return store.read(name);
      },
      refresh: async () => {},
      listWarnings: collector.listWarnings.bind(collector),
    };
    return createHistoryBackend({ source, view: () => this.#swarm.view, user, clock: this.#clock });
  }

  /** Returns the last minutes, by default in steps of one. */
  series(
    minutes: number,
    query: Partial<SeriesQuery> = {},
    user: UserSpec | null = null,
  ): Promise<SeriesListJson> {
    const since = this.#clock.now() / 1000 - 60 * minutes;
    return this.backend(user).series({
      ...everything,
      since,
      by: "service",
      name: null,
      points: 1_500,
      ...query,
    });
  }

  #observe() {
    const at = this.#clock.now() / 1000;
    return this.#tasks.map((task, index) => {
      const age = at - task.startedAt;
      const reading = {
        at,
        cpuUs: age * 5e5,
        periods: age * 10,
        throttledPeriods: age * 5,
        memoryKib: 102_400,
      };
      return { ...task, containerId: String(index), endedAt: null, reading };
    });
  }

  async #serve(request: HistoryRequest) {
    if (!this.isRunning || !this.isReachable) throw new Error("connection refused");
    if (request.kind === "batches")
      return await this.recorder.serve(request.cursor, request.measureAt);
    if (request.kind === "inventory") return await this.store.takeInventory();
    return { base64: (await this.store.readFile(request.name))?.toString("base64") ?? "" };
  }
}
