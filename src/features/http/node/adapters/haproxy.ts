/**
 * Brings a running HAProxy to the state of a plan. It reads the state back from the process, so it
 * can take over a proxy that an earlier daemon started. While a reload is under way, and after one
 * has failed, the last worker keeps serving and follows the routes and the tasks.
 */

import { chmod, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { readJson } from "../../../../io/files/atomic-files.ts";
import { makeDirectories } from "../../../../io/files/make-directories.ts";
import { type Clock, type InstantMs, monotonic, sleep } from "../../../../lib/clock.ts";
import { failure } from "../../../../lib/errors.ts";
import type { TrafficCount } from "../../../../wire/scaling.ts";
import type { RouteTraffic } from "../../model/traffic.ts";
import * as api from "../commands.ts";
import {
  certificateList,
  configFile,
  defaultCertificateFile,
  renderBackends,
  renderWorkerSocket,
} from "../config.ts";
import {
  type Counters,
  diffRequestCounters,
  findFirstVisitor,
  parseRequestCounters,
  type RequestCounters,
  readCounters,
} from "../counters.ts";
import * as limits from "../limits.ts";
import { mapNames } from "../map-fields.ts";
import type { ProxyPlan } from "../plan.ts";
import { script, scriptFile } from "../script.ts";
import { backendName } from "../slots.ts";
import { masterSocketName } from "./command-socket.ts";
import { createDefaultCertificate } from "./default-certificate.ts";
import { RetainedWorkers } from "./retained-workers.ts";
import { WorkerCertificates } from "./worker-certificates.ts";
import { hasLoaded, noAnswer, type Worker, Workers } from "./workers.ts";

/** A line of commands must fit into HAProxy's buffer. */
const commandLineBytesMax = 8_192;
const startPollMs = 20;
const readingFile = "counters.json";

export interface HaproxyOptions {
  /** HAProxy's working directory, which it only reads. */
  readonly directory: string;
  /** The directory in which HAProxy creates its sockets, and the path under which it sees it. */
  readonly socketDirectory: string;
  readonly innerSocketDirectory: string;
  readonly countFreeProcessIds: () => number;
  readonly clock: Clock;
}

/** A reload that has neither succeeded nor failed yet. */
interface Reload {
  readonly config: string;
  readonly socket: string;
  readonly before: api.Processes;
  readonly previous: Worker;
  readonly requestedAt: InstantMs;
}

/** Returns HAProxy's arguments. `socketDirectory` is the path that the process sees. */
export function haproxyArguments(socketDirectory: string): readonly string[] {
  return ["-W", "-db", "-S", `${socketDirectory}/${masterSocketName},mode,600`, "-f", configFile];
}

export class Haproxy {
  readonly #options: HaproxyOptions;
  readonly #clock: Clock;
  readonly #workers: Workers;
  readonly #retained: RetainedWorkers;
  readonly #certificates: WorkerCertificates;
  /** Null means that the state must be read again. */
  #state: (api.ProcessState & { readonly pid: number }) | null = null;
  /** The last reading of each process. It is null if an earlier daemon has reported the counts so far. */
  #counters: ReadonlyMap<number, Counters> | null = null;
  /** The responses that were counted just before a reload. */
  #unreported: readonly RouteTraffic[] = [];
  #requestCounters: RequestCounters = new Map();
  #visitCounters: RequestCounters = new Map();
  #firstSocket = "";
  #reload: Reload | null = null;
  /** Since when the worker has lacked a configuration that HAProxy has not refused. */
  #behindSince: InstantMs | null = null;
  /** A configuration that could not be loaded is tried again only when it changes. */
  #failedConfig: string | null = null;

  constructor(options: HaproxyOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
    this.#workers = new Workers(options.socketDirectory);
    this.#retained = new RetainedWorkers(options.socketDirectory);
    this.#certificates = new WorkerCertificates(this.#workers);
  }

  /** While this is true, `apply` must be called again soon, because a new worker starts from the files. */
  get isReloading(): boolean {
    return this.#behindSince !== null;
  }

  /** Writes the files for a new proxy. The certificates follow one by one, so that none can prevent the start. */
  async prepareStart(fixedPart: string, plan: ProxyPlan): Promise<void> {
    const { directory, clock } = this.#options;
    this.#state = null;
    this.#certificates.forget();
    this.#counters = new Map();
    this.#reload = null;
    this.#behindSince = null;
    this.#failedConfig = null;
    await makeDirectories(directory, 0o755);
    await this.#workers.removeSockets();
    await this.#removeReading();
    await this.#write(defaultCertificateFile, await createDefaultCertificate(clock.now()));
    this.#firstSocket = await this.#writeFiles(fixedPart, plan, new Set());
  }

  /** Resolves when a worker answers. `isAlive` resolves to false if the master process has exited. */
  async waitUntilStarted(isAlive: () => Promise<boolean>): Promise<void> {
    const deadline = this.#clock.now() + limits.startTimeoutMs;
    while ((await this.#workers.identify(this.#firstSocket).catch(() => null)) === null) {
      if (!(await isAlive())) throw failure("internal", "HAProxy exited");
      if (this.#clock.now() > deadline) {
        const seconds = limits.startTimeoutMs / 1000;
        throw failure("unavailable", `HAProxy did not start within ${seconds} s`);
      }
      await sleep(this.#clock, startPollMs);
    }
  }

  /** Applies the plan. Returns what could not be applied, while the rest is served. */
  async apply(fixedPart: string, plan: ProxyPlan): Promise<string | null> {
    await this.#settleReload();
    let isBehind = await this.#isBehind(fixedPart, plan);
    // A master that cannot fork exits, and takes the working process with it.
    const mustWait = isBehind && this.#options.countFreeProcessIds() < limits.reloadProcessIdsMin;
    if (isBehind && !mustWait && this.#reload === null) {
      await this.#withWorker((worker) => this.#startReload(worker, fixedPart, plan));
      await this.#awaitReload();
      isBehind = await this.#isBehind(fixedPart, plan);
    }
    const now = this.#clock.now();
    this.#behindSince = isBehind && !mustWait ? (this.#behindSince ?? now) : null;
    const refusal = await this.#withWorker(async (worker) => {
      await this.#applyTo(worker, plan);
      return await this.#certificates.apply(worker, plan);
    });
    if (mustWait) return "HAProxy keeps its last configuration until the node has free process IDs";
    if (now - (this.#behindSince ?? now) > limits.startTimeoutMs) {
      return `HAProxy has not loaded its new configuration within ${limits.startTimeoutMs / 1000} s, and keeps the last one until it has`;
    }
    const hasFailed = this.#failedConfig === fixedPart + plan.slots.count;
    return hasFailed ? "HAProxy refused its new configuration, and keeps the last one" : refusal;
  }

  /** Returns the responses since the last call, which may have been an earlier daemon's. */
  async readTraffic(): Promise<readonly RouteTraffic[]> {
    const { pid, output } = await this.#readTable("traffic");
    if (this.#reload === null) this.#retained.release(pid);
    const outputs = new Map([[pid, output], ...(await this.#retained.readTraffic())]);
    const [before, counters] = [
      this.#counters ?? (await this.#loadReading()),
      new Map<number, Counters>(),
    ];
    let traffic = this.#unreported;
    for (const [id, text] of outputs) {
      const reading = readCounters(before && (before.get(id) ?? new Map()), text);
      counters.set(id, reading.counters);
      traffic = traffic.concat(reading.traffic);
    }
    this.#counters = counters;
    this.#unreported = [];
    if (traffic.length > 0) await this.#saveReading(outputs);
    return traffic;
  }

  /** An outdated reading is removed, because the next daemon would report responses again. */
  async #saveReading(outputs: ReadonlyMap<number, string>): Promise<void> {
    await this.#write(readingFile, JSON.stringify([...outputs])).catch(() => this.#removeReading());
  }

  /** Returns the last reading of the previous daemon, or null. */
  async #loadReading(): Promise<ReadonlyMap<number, Counters> | null> {
    const saved = await readJson(join(this.#options.directory, readingFile)).catch(() => null);
    const outputs = saved as [pid: number, text: string][] | null;
    return (
      outputs && new Map(outputs.map(([pid, text]) => [pid, readCounters(null, text).counters]))
    );
  }

  #removeReading(): Promise<void> {
    return rm(join(this.#options.directory, readingFile), { force: true });
  }

  /** Lets the processes that a reload has replaced exit without a last reading. */
  releaseWorkers(): void {
    this.#retained.releaseAll();
  }

  /** Returns the requests in flight and those that have begun since the last call, by service ID. */
  async countRequests(): Promise<ReadonlyMap<string, TrafficCount>> {
    const { currentPid, outputs, listedCount } = await this.#readAllTables("traffic");
    const before = this.#requestCounters;
    // Only the master reaches those processes, so their last counts stand while it is busy.
    const kept = [...before].filter(
      ([key]) => listedCount === null && !key.startsWith(`${currentPid} `),
    );
    this.#requestCounters = new Map([...kept, ...parseRequestCounters(outputs)]);
    return diffRequestCounters(before, this.#requestCounters);
  }

  /** Like `countRequests`, for what keeps a service awake. Returns null unless every process has told its count. */
  async countVisits(): Promise<ReadonlyMap<string, TrafficCount> | null> {
    const { outputs, listedCount } = await this.#readAllTables("visits");
    // A process of an earlier release lacks the table.
    if ([...outputs.values()].filter(isTable).length !== listedCount) return null;
    const before = this.#visitCounters;
    this.#visitCounters = parseRequestCounters(outputs);
    return diffRequestCounters(before, this.#visitCounters);
  }

  /** Returns the address of a client that waits for the service to wake, or null. */
  async findVisitor(serviceId: string): Promise<string | null> {
    return findFirstVisitor((await this.#readTable("visitors")).output, serviceId);
  }

  /** `listedCount` is the number of workers, or null if the master is too busy to list them. */
  async #readAllTables(name: string) {
    const current = await this.#readTable(name);
    const outputs = new Map([[current.pid, current.output]]);
    // A process that a reload has replaced still serves its WebSockets and downloads.
    const processes = await this.#workers.listProcesses(limits.masterTimeoutMs);
    const workers = processes?.workers ?? [];
    const others = workers.filter((pid) => pid !== current.pid);
    const older = workers.slice(workers.indexOf(current.pid) + 1);
    for (const pid of older.slice(0, limits.countedOldProcessesMax)) {
      outputs.set(pid, await this.#workers.send({ pid, socket: null }, `show table ${name}`));
    }
    return { currentPid: current.pid, outputs, listedCount: processes && 1 + others.length };
  }

  #readTable(name: string): Promise<{ readonly pid: number; readonly output: string }> {
    return this.#withWorker(async (worker) => {
      const output = await this.#workers.send(worker, `show table ${name}`);
      if (!isTable(output)) throw noAnswer();
      return { pid: worker.pid, output };
    });
  }

  /** Repeats `work` if a reload replaces the worker under it, also one that an earlier daemon requested. */
  async #withWorker<T>(work: (worker: Worker) => Promise<T>): Promise<T> {
    const worker = await this.#findWorker();
    try {
      return await work(worker);
    } catch (error) {
      const successor = await this.#findWorker();
      if (successor.pid === worker.pid) throw error;
      return await work(successor);
    }
  }

  async #findWorker(): Promise<Worker> {
    const previous = this.#reload?.previous;
    if (previous?.socket !== null) return await this.#workers.findCurrent();
    // Only the master reaches the worker of an earlier release. It is busy, or lists the next worker first.
    const worker = await this.#workers.findCurrent().catch(() => null);
    if (worker !== null) return worker.socket === null ? previous : worker;
    // This code tells the daemon that the proxy has not hung.
    throw failure("internal", "HAProxy is loading its new configuration");
  }

  async #isBehind(fixedPart: string, plan: ProxyPlan): Promise<boolean> {
    if (this.#reload !== null) return true;
    if (this.#failedConfig === fixedPart + plan.slots.count) return false;
    return await this.#withWorker(async (worker) => {
      const { servers, backends } = await this.#getState(worker);
      return (
        !hasLoaded(worker, fixedPart) ||
        !backends.has(backendName(plan.slots.count - 1)) ||
        servers.size > plan.servers.size + limits.disabledServersMax
      );
    });
  }

  async #startReload(worker: Worker, fixedPart: string, plan: ProxyPlan): Promise<void> {
    // The master may still be reading the files of a reload that an earlier daemon requested.
    const before = await this.#workers.listProcesses(limits.masterTimeoutMs);
    if (before === null) return;
    await this.#certificates.apply(worker, plan);
    const socket = await this.#writeFiles(fixedPart, plan, await this.#certificates.list(worker));
    this.#unreported = await this.readTraffic();
    await this.#retained.retain(worker);
    this.#reload = {
      config: fixedPart + plan.slots.count,
      socket,
      before,
      requestedAt: this.#clock.now(),
      previous: worker,
    };
    this.#workers.requestReload();
  }

  /** Returns when the reload has ended, or has turned out to be a slow one. */
  async #awaitReload(): Promise<void> {
    while (this.#reload && this.#clock.now() - this.#reload.requestedAt < limits.reloadWaitMs) {
      await sleep(this.#clock, startPollMs);
      await this.#settleReload();
    }
  }

  async #settleReload(): Promise<void> {
    if (this.#reload === null) return;
    const { config, socket, before, requestedAt } = this.#reload;
    if ((await this.#workers.identify(socket)) === null) {
      const now = await this.#workers.listProcesses(limits.reloadPollMs);
      if (now === null) return;
      const isLost =
        now.reloadCount === before.reloadCount &&
        this.#clock.now() - requestedAt > limits.commandTimeoutMs;
      const hasFailed =
        now.reloadCount > before.reloadCount &&
        now.hasFailed &&
        now.workers.every((pid) => before.workers.includes(pid));
      if (hasFailed) this.#failedConfig = config;
      else if (!isLost) return;
    }
    this.#reload = null;
  }

  async #applyTo(worker: Worker, plan: ProxyPlan): Promise<void> {
    const { commands, state } = api.diffProcess(await this.#getState(worker), plan);
    this.#state = null;
    // The next worker reads the maps after it has computed the passwords' hashes.
    if (this.#reload !== null && commands.length > 0) await this.#writeMaps(plan);
    for (const line of joinCommands(commands)) {
      const error = api.findCommandError(await this.#workers.send(worker, line));
      if (error !== null) throw failure("internal", `HAProxy refused a change: ${error}`);
    }
    this.#state = { ...state, pid: worker.pid };
  }

  async #getState(worker: Worker): Promise<api.ProcessState> {
    if (this.#state?.pid === worker.pid) return this.#state;
    const send = (command: string) => this.#workers.send(worker, command);
    const maps: Partial<api.Maps> = {};
    for (const name of mapNames) maps[name] = api.parseMap(await send(`show map ${name}`));
    const servers = api.parseServers(await send("show servers state"));
    const backends = new Set((await send("show backend")).split("\n"));
    if (!backends.has(backendName(0))) throw noAnswer();
    this.#state = { pid: worker.pid, maps: maps as api.Maps, ...servers, backends };
    return this.#state;
  }

  /**
   * Returns the socket of the worker that loads these files. Only the certificates in `accepted` are
   * written, because HAProxy refuses all if one is invalid.
   */
  async #writeFiles(
    fixedPart: string,
    plan: ProxyPlan,
    accepted: ReadonlySet<string>,
  ): Promise<string> {
    const certificates = join(this.#options.directory, "certificates");
    await rm(certificates, { recursive: true, force: true });
    await makeDirectories(certificates, 0o755);
    let list = `${defaultCertificateFile}\n`;
    for (const [file, { name, pem }] of plan.certificates) {
      if (!accepted.has(file)) continue;
      await this.#write(file, pem ?? "");
      list += api.renderCertificateEntry(file, name);
    }
    await this.#write(certificateList, list);
    await this.#write(scriptFile, script);
    await this.#writeMaps(plan);
    const socket = await this.#workers.nameSocket(fixedPart);
    const socketPart = renderWorkerSocket(`${this.#options.innerSocketDirectory}/${socket}`);
    await this.#write(configFile, socketPart + fixedPart + renderBackends(plan));
    return socket;
  }

  async #writeMaps({ maps }: ProxyPlan): Promise<void> {
    for (const name of mapNames) await this.#write(name, api.renderMap(maps[name]));
  }

  /** The file is readable by all, because only root and the proxy can reach the directory. */
  async #write(name: string, text: string): Promise<void> {
    const path = join(this.#options.directory, name);
    await writeFile(`${path}.new`, text);
    // The daemon's umask may be stricter.
    await chmod(`${path}.new`, 0o644);
    await rename(`${path}.new`, path);
  }
}

function isTable(output: string): boolean {
  return output.includes("# table");
}

function joinCommands(commands: readonly string[]): readonly string[] {
  const lines: string[] = [];
  for (const command of commands) {
    const last = lines.at(-1);
    if (last === undefined || last.length + command.length > commandLineBytesMax)
      lines.push(command);
    else lines[lines.length - 1] = `${last}; ${command}`;
  }
  return lines;
}
