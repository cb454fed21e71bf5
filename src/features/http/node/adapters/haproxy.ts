/**
 * Brings a running HAProxy to the state of a plan. It reads the state back from the process, so it
 * can take over a proxy that an earlier daemon started.
 */

import { chmod, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { makeDirectories } from "../../../../io/files/make-directories.ts";
import { type Clock, monotonic, sleep } from "../../../../lib/clock.ts";
import { failure } from "../../../../lib/errors.ts";
import type { TrafficCount } from "../../../../wire/scaling.ts";
import type { RouteTraffic } from "../../model/traffic.ts";
import * as api from "../commands.ts";
import { certificateList, configFile, defaultCertificateFile, renderBackends } from "../config.ts";
import {
  type Counters,
  diffCounters,
  diffRequestCounters,
  parseCounters,
  parseRequestCounters,
  type RequestCounters,
} from "../counters.ts";
import {
  countedOldProcessesMax,
  disabledServersMax,
  reloadProcessIdsMin,
  startTimeoutMs,
} from "../limits.ts";
import { mapNames, type ProxyPlan } from "../plan.ts";
import { backendName } from "../slots.ts";
import { createDefaultCertificate } from "./default-certificate.ts";
import { masterSocketName, sendCommand } from "./master-socket.ts";

/** A line of commands must fit into HAProxy's buffer. */
const commandLineBytesMax = 8_192;
const startPollMs = 20;
/** A copy of the fixed part of the configuration that the current process has loaded. */
const loadedFile = "loaded.cfg";

/** Resolves to false if the master process has exited. */
type IsAlive = () => Promise<boolean>;

export interface HaproxyOptions {
  /** HAProxy's working directory, which it only reads. */
  readonly directory: string;
  /** The directory in which HAProxy creates its socket. */
  readonly socketDirectory: string;
  readonly countFreeProcessIds: () => number;
  readonly clock: Clock;
}

/** Returns HAProxy's arguments. `socketDirectory` is the path that the process sees. */
export function haproxyArguments(socketDirectory: string): readonly string[] {
  return ["-W", "-db", "-S", `${socketDirectory}/${masterSocketName},mode,600`, "-f", configFile];
}

export class Haproxy {
  readonly #options: HaproxyOptions;
  /** Null means that the state must be read again. */
  #state: (api.ProcessState & { readonly pid: number }) | null = null;
  /** The certificates of the current process. Null means that they must be read again. */
  #certificates: { readonly pid: number; readonly files: Set<string> } | null = null;
  /** The reasons why HAProxy refused certificates, by file. */
  readonly #refusals = new Map<string, string>();
  /** The last reading. It is null if an earlier daemon has reported the counts so far. */
  #counters: Counters | null = null;
  /** The responses that were counted just before a reload. */
  #unreported: readonly RouteTraffic[] = [];
  #requestCounters: RequestCounters = new Map();
  #loaded: string | null = null;
  /** A configuration that could not be loaded is tried again only when it changes. */
  #failedConfig: string | null = null;

  constructor(options: HaproxyOptions) {
    this.#options = options;
  }

  /** Writes the files for a new proxy. The certificates follow one by one, so that none can prevent the start. */
  async prepareStart(fixedPart: string, plan: ProxyPlan): Promise<void> {
    const { directory, clock } = this.#options;
    this.#state = null;
    this.#certificates = null;
    this.#counters = new Map();
    this.#failedConfig = null;
    await makeDirectories(directory, 0o755);
    await this.#write(defaultCertificateFile, await createDefaultCertificate(clock.now()));
    await this.#writeFiles(fixedPart, plan, new Set());
    await this.#setLoaded(fixedPart);
  }

  /** Resolves when a worker answers. */
  async waitUntilStarted(isAlive: IsAlive): Promise<void> {
    await this.#waitFor("start", async ({ current }) => current !== null, isAlive);
  }

  /** Applies the plan. Returns what could not be applied, while the rest is served. */
  async apply(fixedPart: string, plan: ProxyPlan, isAlive: IsAlive): Promise<string | null> {
    let processes = await this.#listProcesses();
    const needsReload = await this.#needsReload(processes.current, fixedPart, plan);
    // A master that cannot fork exits, and takes the working process with it.
    const mustWait = needsReload && this.#options.countFreeProcessIds() < reloadProcessIdsMin;
    if (needsReload && !mustWait) {
      await this.#reload(processes, fixedPart, plan, isAlive);
      processes = await this.#listProcesses();
    }
    await this.#applyTo(processes.current, plan);
    const refusal = await this.#applyCertificates(processes.current, plan);
    if (mustWait) return "HAProxy keeps its last configuration until the node has free process IDs";
    const hasFailed = this.#failedConfig === fixedPart + plan.slots.count;
    return hasFailed ? "HAProxy refused its new configuration, and keeps the last one" : refusal;
  }

  /** Returns the responses since the last call. */
  async readTraffic(): Promise<readonly RouteTraffic[]> {
    const { current } = await this.#listProcesses();
    const output = await this.#send(current, "show table traffic");
    if (!output.includes("# table")) throw noAnswer();
    const [before, unreported] = [this.#counters, this.#unreported];
    this.#counters = parseCounters(output);
    this.#unreported = [];
    return [...unreported, ...(before === null ? [] : diffCounters(before, this.#counters))];
  }

  /** Returns the requests in flight and those that have begun since the last call, by service ID. */
  async countRequests(): Promise<ReadonlyMap<string, TrafficCount>> {
    const listing = await this.#sendToMaster("show proc");
    const { current } = api.parseProcesses(listing);
    if (current === null) throw noAnswer();
    const outputs = new Map<number, string>();
    // A process that a reload has replaced still serves its WebSockets and downloads.
    const replaced = api.parseOldProcesses(listing).slice(0, countedOldProcessesMax);
    for (const pid of [current, ...replaced]) {
      outputs.set(pid, await this.#send(pid, "show table traffic"));
    }
    if (!outputs.get(current)?.includes("# table")) throw noAnswer();
    const before = this.#requestCounters;
    this.#requestCounters = parseRequestCounters(outputs);
    return diffRequestCounters(before, this.#requestCounters);
  }

  async #listProcesses(): Promise<api.Processes & { readonly current: number }> {
    const { current, reloadCount } = api.parseProcesses(await this.#sendToMaster("show proc"));
    if (current === null) throw noAnswer();
    return { current, reloadCount };
  }

  async #needsReload(pid: number, fixedPart: string, plan: ProxyPlan): Promise<boolean> {
    if (this.#failedConfig === fixedPart + plan.slots.count) return false;
    this.#loaded ??= await readFile(join(this.#options.directory, loadedFile), "utf8").catch(
      () => "",
    );
    const { servers, backends } = await this.#getState(pid);
    return (
      this.#loaded !== fixedPart ||
      !backends.has(backendName(plan.slots.count - 1)) ||
      servers.size > plan.servers.size + disabledServersMax
    );
  }

  /** If the new process cannot start, the master keeps the current one. */
  async #reload(
    before: api.Processes & { current: number },
    fixedPart: string,
    plan: ProxyPlan,
    isAlive: IsAlive,
  ) {
    await this.#applyCertificates(before.current, plan);
    await this.#writeFiles(fixedPart, plan, await this.#getCertificates(before.current));
    this.#unreported = await this.readTraffic();
    // The master closes the connection when it executes itself again.
    await this.#sendToMaster("reload").catch(() => {});
    const { current } = await this.#waitFor(
      "reload",
      async (now) => now.reloadCount > before.reloadCount,
      isAlive,
    );
    if (current === before.current) {
      this.#failedConfig = fixedPart + plan.slots.count;
      return;
    }
    this.#counters = new Map();
    await this.#setLoaded(fixedPart);
  }

  async #waitFor(
    action: string,
    isDone: (processes: api.Processes) => Promise<boolean>,
    isAlive: IsAlive,
  ): Promise<api.Processes> {
    const clock = monotonic(this.#options.clock);
    const deadline = clock.now() + startTimeoutMs;
    for (;;) {
      const processes = api.parseProcesses(await this.#sendToMaster("show proc").catch(() => ""));
      if (await isDone(processes)) return processes;
      if (!(await isAlive())) throw failure("internal", "HAProxy exited");
      if (clock.now() > deadline) {
        throw failure("unavailable", `HAProxy did not ${action} within ${startTimeoutMs / 1000} s`);
      }
      await sleep(clock, startPollMs);
    }
  }

  async #applyTo(pid: number, plan: ProxyPlan): Promise<void> {
    const { commands, state } = api.diffProcess(await this.#getState(pid), plan);
    this.#state = null;
    for (const line of joinCommands(commands)) {
      const error = api.findCommandError(await this.#send(pid, line));
      if (error !== null) throw failure("internal", `HAProxy refused a change: ${error}`);
    }
    this.#state = { ...state, pid };
  }

  async #getState(pid: number): Promise<api.ProcessState> {
    if (this.#state?.pid === pid) return this.#state;
    const maps: Partial<api.Maps> = {};
    for (const name of mapNames)
      maps[name] = api.parseMap(await this.#send(pid, `show map ${name}`));
    const servers = api.parseServers(await this.#send(pid, "show servers state"));
    const backends = new Set((await this.#send(pid, "show backend")).split("\n"));
    if (!backends.has(backendName(0))) throw noAnswer();
    this.#state = { pid, maps: maps as api.Maps, ...servers, backends };
    return this.#state;
  }

  async #getCertificates(pid: number): Promise<Set<string>> {
    if (this.#certificates?.pid !== pid) {
      const output = await this.#send(pid, `show ssl crt-list ${certificateList}`);
      this.#certificates = { pid, files: api.parseCertificateFiles(output) };
    }
    return this.#certificates.files;
  }

  /** Returns the reason why a certificate was refused, or null. */
  async #applyCertificates(pid: number, { certificates }: ProxyPlan): Promise<string | null> {
    const files = await this.#getCertificates(pid);
    this.#certificates = null;
    for (const file of this.#refusals.keys())
      if (!certificates.has(file)) this.#refusals.delete(file);
    for (const [file, { name, pem }] of certificates) {
      if (files.has(file) || this.#refusals.has(file)) continue;
      // An interrupted attempt leaves an empty certificate of this name.
      const add = () => this.#addCertificate(pid, file, name, pem ?? "");
      const refusal = (await add()) && (await add());
      if (refusal === null) files.add(file);
      else this.#refusals.set(file, `HAProxy refused the certificate of ${name}: ${refusal}`);
    }
    // The file of an earlier certificate does not tell its host, so all stay while one is refused.
    for (const file of this.#refusals.size === 0 ? files : []) {
      if (certificates.has(file)) continue;
      await this.#send(pid, api.removeCertificateCommand(file));
      files.delete(file);
    }
    this.#certificates = { pid, files };
    return [...this.#refusals.values()][0] ?? null;
  }

  async #addCertificate(
    pid: number,
    file: string,
    host: string,
    pem: string,
  ): Promise<string | null> {
    for (const [command, confirmation] of api.addCertificateCommands(file, host, pem)) {
      const output = await this.#send(pid, command);
      if (output.includes(confirmation)) continue;
      if (output.trim() === "") throw noAnswer();
      await this.#send(pid, api.removeCertificateCommand(file));
      return output.trim().replace(/\s+/g, " ").slice(0, 200);
    }
    return null;
  }

  /** Only the certificates in `accepted` are written, because HAProxy refuses all if one is invalid. */
  async #writeFiles(
    fixedPart: string,
    plan: ProxyPlan,
    accepted: ReadonlySet<string>,
  ): Promise<void> {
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
    for (const name of mapNames) await this.#write(name, api.renderMap(plan.maps[name]));
    await this.#write(configFile, fixedPart + renderBackends(plan));
  }

  async #setLoaded(fixedPart: string): Promise<void> {
    this.#loaded = fixedPart;
    await this.#write(loadedFile, fixedPart);
  }

  /** The file is readable by all, because only root and the proxy can reach the directory. */
  #write(name: string, text: string): Promise<void> {
    return writeReadable(join(this.#options.directory, name), text);
  }

  #send(pid: number, command: string): Promise<string> {
    return this.#sendToMaster(
      command.includes("<<") ? `@!${pid} ${command}` : `@!${pid}; ${command}`,
    );
  }

  #sendToMaster(command: string): Promise<string> {
    return sendCommand(this.#options.socketDirectory, command);
  }
}

function noAnswer(): Error {
  return failure("unavailable", "HAProxy's worker process does not answer");
}

async function writeReadable(path: string, text: string): Promise<void> {
  await writeFile(path, text);
  // The daemon's umask may be stricter.
  await chmod(path, 0o644);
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
