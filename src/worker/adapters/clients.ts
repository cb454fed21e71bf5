/**
 * Finds the clients and the listeners of a container, using the socket table of its network
 * namespace (proc(5), /proc/PID/net/tcp).
 */
import { readFile } from "node:fs/promises";
import { after, type Clock, monotonic } from "../../lib/clock.ts";
import { type Listener, toKernelHex } from "../routed-ports.ts";

/** The TCP state codes in /proc/PID/net/tcp. */
const establishedState = "01";
const listeningState = "0A";
/** The interval at which the table is polled before a container stops. */
const pollIntervalMs = 20;

/**
 * Counts inbound connections, which are those whose local port is one that the container listens
 * on. With `address`, only those to that IPv4 address count.
 */
export function countClients(tables: readonly string[], address?: string): number {
  const hex = address === undefined ? "" : toKernelHex(address);
  const sockets = parseSockets(tables);
  const listeningPorts = new Set(
    sockets.filter((item) => item.state === listeningState).map(({ port }) => port),
  );
  return sockets.filter(
    ({ host, port, state }) =>
      host.endsWith(hex) && state === establishedState && listeningPorts.has(port),
  ).length;
}

/**
 * Resolves when no client is connected to the container whose init process is `pid`, or after
 * `timeoutMs`.
 */
export async function waitForNoClients(
  wallClock: Clock,
  pid: number,
  timeoutMs: number,
  address?: string,
): Promise<void> {
  const clock = monotonic(wallClock);
  const deadline = after(clock.now(), timeoutMs);
  while (clock.now() < deadline) {
    if (countClients(await readTables(pid), address) === 0) return;
    await new Promise<void>((resolve) => {
      clock.wakeAt(after(clock.now(), pollIntervalMs), resolve);
    });
  }
}

export async function readListeners(pid: number): Promise<readonly Listener[]> {
  return parseSockets(await readTables(pid)).filter(({ state }) => state === listeningState);
}

function readTables(pid: number): Promise<string[]> {
  // A process that has exited in the meantime has no sockets.
  const read = (name: string) => readFile(`/proc/${pid}/net/${name}`, "utf8").catch(() => "");
  return Promise.all(["tcp", "tcp6"].map(read));
}

function parseSockets(tables: readonly string[]) {
  return tables.flatMap((table) =>
    table
      .split("\n")
      .slice(1)
      .map((line) => {
        const [, localAddress = "", , state] = line.trim().split(/\s+/);
        const [host = "", port = ""] = localAddress.split(":");
        return { host, port: Number.parseInt(port, 16), state };
      }),
  );
}
