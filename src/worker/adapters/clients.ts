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
 * on.
 */
export function countClients(tables: readonly string[]): number {
  const sockets = tables.flatMap((table) =>
    table
      .split("\n")
      .slice(1)
      .map((line) => {
        const [, localAddress = "", , state] = line.trim().split(/\s+/);
        return { port: localAddress.slice(localAddress.lastIndexOf(":") + 1), state };
      }),
  );
  const listeningPorts = new Set(
    sockets.filter((item) => item.state === listeningState).map(({ port }) => port),
  );
  return sockets.filter(({ port, state }) => state === establishedState && listeningPorts.has(port))
    .length;
}

/**
 * Resolves when no client is connected to the container whose init process is `pid`, or after
 * `timeoutMs`.
 */
export async function waitForNoClients(
  wallClock: Clock,
  pid: number,
  timeoutMs: number,
): Promise<void> {
  const clock = monotonic(wallClock);
  const deadline = after(clock.now(), timeoutMs);
  while (clock.now() < deadline) {
    const tables = ["tcp", "tcp6"].map((name) =>
      // A process that has exited in the meantime has no clients.
      readFile(`/proc/${pid}/net/${name}`, "utf8").catch(() => ""),
    );
    if (countClients(await Promise.all(tables)) === 0) return;
    await new Promise<void>((resolve) => {
      clock.wakeAt(after(clock.now(), pollIntervalMs), resolve);
    });
  }
}
