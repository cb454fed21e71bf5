/** Clients connected to the servers of a container, read from the kernel's table of its network namespace (proc(5), /proc/PID/net/tcp). */
import { readFile } from "node:fs/promises";
import { after, type Clock, monotonic } from "../../lib/clock.ts";

/** States in that table. */
const established = "01";
const listening = "0A";
/** How often the table is read while a container is about to stop. */
const lookMs = 20;

/** Connections that came in: their own end is a port that the container listens on. */
export function countClients(tables: readonly string[]): number {
  const sockets = tables.flatMap((table) =>
    table
      .split("\n")
      .slice(1)
      .map((line) => {
        const [, own = "", , state] = line.trim().split(/\s+/);
        return { port: own.slice(own.lastIndexOf(":") + 1), state };
      }),
  );
  const served = new Set(
    sockets.filter((item) => item.state === listening).map(({ port }) => port),
  );
  return sockets.filter(({ port, state }) => state === established && served.has(port)).length;
}

/** Resolves when no client is connected to the container of this init, or after `mostMs`. */
export async function untilQuiet(wall: Clock, pid: number, mostMs: number): Promise<void> {
  const clock = monotonic(wall);
  const end = after(clock.now(), mostMs);
  while (clock.now() < end) {
    const tables = ["tcp", "tcp6"].map((name) =>
      // A process that has ended meanwhile has no clients.
      readFile(`/proc/${pid}/net/${name}`, "utf8").catch(() => ""),
    );
    if (countClients(await Promise.all(tables)) === 0) return;
    await new Promise<void>((resolve) => {
      clock.wakeAt(after(clock.now(), lookMs), resolve);
    });
  }
}
