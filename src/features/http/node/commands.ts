/** Compares what an HAProxy process has with the plan, and returns the commands of its runtime API. */
import { certificateList } from "./config.ts";
import { type MapName, mapNames } from "./map-fields.ts";
import type { ProxyPlan } from "./plan.ts";

export interface ProcessState {
  readonly maps: ProxyPlan["maps"];
  /** Maps `BACKEND/SERVER` to true if the server is enabled. */
  readonly servers: ReadonlyMap<string, boolean>;
  /** The servers with the weight 0, which only sticky clients reach. */
  readonly distantServers: ReadonlySet<string>;
  readonly backends: ReadonlySet<string>;
}

/**
 * Returns the commands in an order in which every route keeps a server, and the state after them.
 * A server is disabled and never deleted, because HAProxy 2.6 can free one that a request still uses.
 */
export function diffProcess(
  state: ProcessState,
  plan: Pick<ProxyPlan, "maps" | "servers" | "distantServers">,
): { readonly commands: readonly string[]; readonly state: ProcessState } {
  const commands: string[] = [];
  const servers = new Map(state.servers);
  const distantServers = new Set(state.distantServers);
  for (const [key, address] of plan.servers) {
    if (!plan.distantServers.has(key) && distantServers.delete(key)) {
      commands.push(`set server ${key} weight 1`);
    }
    const isEnabled = servers.get(key);
    if (isEnabled) continue;
    const backend = key.slice(0, key.indexOf("/"));
    // The slot is missing if a reload has failed.
    if (!state.backends.has(backend)) continue;
    if (isEnabled === undefined) {
      commands.push(`add server ${key} ${address}`);
    }
    commands.push(`set server ${key} state ready`);
    servers.set(key, true);
  }
  for (const name of mapNames) {
    for (const [key, value] of plan.maps[name]) {
      const before = state.maps[name].get(key);
      if (before === value) continue;
      commands.push(`${before === undefined ? "add" : "set"} map ${name} ${key} ${value}`);
    }
  }
  for (const name of mapNames.toReversed()) {
    for (const key of state.maps[name].keys()) {
      if (!plan.maps[name].has(key)) commands.push(`del map ${name} ${key}`);
    }
  }
  for (const key of plan.distantServers) {
    if (distantServers.has(key) || !servers.has(key)) continue;
    commands.push(`set server ${key} weight 0`);
    distantServers.add(key);
  }
  for (const [key, isEnabled] of state.servers) {
    if (!isEnabled || plan.servers.has(key)) continue;
    commands.push(`set server ${key} state maint`);
    servers.set(key, false);
  }
  return { commands, state: { ...state, maps: plan.maps, servers, distantServers } };
}

/** Returns the first line of the output that is not the confirmation of a command, or null. */
export function findCommandError(output: string): string | null {
  return output.split("\n").find((line) => !/^(New server registered\.)?\s*$/.test(line)) ?? null;
}

export function renderMap(entries: ReadonlyMap<string, string>): string {
  return [...entries].map(([key, value]) => `${key} ${value}\n`).join("");
}

/** Each entry names its host, so that a certificate is never presented for its other names. Some clients send the name with a final dot. */
export function renderCertificateEntry(file: string, host: string): string {
  return `${file} ${host} ${host}.\n`;
}

/** Returns the commands that add a certificate, each with the text that its output has on success. */
export function addCertificateCommands(
  file: string,
  host: string,
  pem: string,
): readonly (readonly [command: string, confirmation: string])[] {
  return [
    [`new ssl cert ${file}`, "New empty certificate store"],
    // An empty line ends the payload.
    [`set ssl cert ${file} <<\n${pem.replace(/\n\s*\n/g, "\n")}`, "Transaction "],
    [`commit ssl cert ${file}`, "Success!"],
    [`add ssl crt-list ${certificateList} <<\n${renderCertificateEntry(file, host)}`, "Success!"],
  ];
}

export function removeCertificateCommand(file: string): string {
  return `abort ssl cert ${file}; del ssl crt-list ${certificateList} ${file}; del ssl cert ${file}`;
}

/** Parses the output of `show map`. */
export function parseMap(output: string): ReadonlyMap<string, string> {
  const entries = [...output.matchAll(/^0x\S+ (\S+) (\S+)$/gm)];
  return new Map(entries.map(([, key = "", value = ""]) => [key, value]));
}

/** Parses the output of `show servers state`. */
export function parseServers(output: string): Pick<ProcessState, "servers" | "distantServers"> {
  const servers = new Map<string, boolean>();
  const distantServers = new Set<string>();
  const rows = output.matchAll(/^\d+ (b\d+[gt]?) \d+ (\S+) \S+ \d+ (\d+) (\d+) /gm);
  for (const [, backend, name, adminState, weight] of rows) {
    servers.set(`${backend}/${name}`, adminState === "0");
    if (weight === "0") distantServers.add(`${backend}/${name}`);
  }
  return { servers, distantServers };
}

/** Parses the output of `show ssl crt-list`. */
export function parseCertificateFiles(output: string): Set<string> {
  return new Set(output.match(/^certificates\/\w+\.pem/gm));
}

export interface Processes {
  /** The process IDs of the workers, newest first. The list of current ones is unreliable in HAProxy 3.2. */
  readonly workers: readonly number[];
  /** Grows with each reload, whether or not it succeeds. */
  readonly reloadCount: number;
  /** True if the last reload has failed. */
  readonly hasFailed: boolean;
}

/** Parses the output of `show proc`. Returns null if it does not list the master. */
export function parseProcesses(output: string): Processes | null {
  const [, reloads, failures] = /^\d+ +master +(\d+) \[failed: (\d+)\]/m.exec(output) ?? [];
  if (reloads === undefined) return null;
  // Process IDs wrap around, so only the reloads that a worker has outlasted tell its age.
  const workers = [...output.matchAll(/^(\d+) +worker +(\d+) /gm)]
    .map(([, pid, age]) => ({ pid: Number(pid), age: Number(age) }))
    .sort((a, b) => a.age - b.age);
  return {
    workers: workers.map(({ pid }) => pid),
    reloadCount: Number(reloads),
    hasFailed: failures !== "0",
  };
}

export type Maps = Record<MapName, ReadonlyMap<string, string>>;
