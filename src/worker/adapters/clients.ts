/**
 * Counts the clients that are connected to a container, using the socket table of its network
 * namespace (proc(5), /proc/PID/net/tcp).
 */
import { readFile } from "node:fs/promises";
import { after, type Clock, monotonic } from "../../lib/clock.ts";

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
  // The kernel prints the bytes in reverse order, and ends an IPv4-mapped address with them.
  const hex = Buffer.from((address?.split(".") ?? []).map(Number).reverse())
    .toString("hex")
    .toUpperCase();
  const sockets = tables.flatMap((table) =>
    table
      .split("\n")
      .slice(1)
      .map((line) => {
        const [, localAddress = "", , state] = line.trim().split(/\s+/);
        const [host = "", port] = localAddress.split(":");
        return { port, state, isCounted: host.endsWith(hex) };
      }),
  );
  const listeningPorts = new Set(
    sockets.filter((item) => item.state === listeningState).map(({ port }) => port),
  );
  return sockets.filter(
    ({ port, state, isCounted }) =>
      isCounted && state === establishedState && listeningPorts.has(port),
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
    const tables = ["tcp", "tcp6"].map((name) =>
      // A process that has exited in the meantime has no clients.
      readFile(`/proc/${pid}/net/${name}`, "utf8").catch(() => ""),
    );
    if (countClients(await Promise.all(tables), address) === 0) return;
    await new Promise<void>((resolve) => {
      clock.wakeAt(after(clock.now(), pollIntervalMs), resolve);
    });
  }
}
