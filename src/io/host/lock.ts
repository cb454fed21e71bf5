/**
 * A lock that the kernel releases when its holder dies. It is an abstract Unix socket, which only
 * one process can bind.
 *
 * Nothing is stored on disk, so the lock cannot become stale. A waiting process connects to the
 * holder and wakes up when that connection closes.
 */
import { createHash } from "node:crypto";
import { connect, createServer, type Server, type Socket } from "node:net";
import { failure } from "../../lib/errors.ts";

/** How long a command waits for a lock that another command holds. */
const lockWaitMs = 120_000;
/** The pause before a waiting process tries again. */
const pollIntervalMs = 20;

/**
 * Runs `work` while holding the lock `name`, which may be any string. Throws `unavailable` if the
 * lock is not acquired within `waitMs`.
 */
export async function withLock<T>(
  name: string,
  work: () => Promise<T>,
  waitMs: number = lockWaitMs,
): Promise<T> {
  const release = await acquire(name, waitMs);
  try {
    return await work();
  } finally {
    await release();
  }
}

async function acquire(name: string, waitMs: number): Promise<() => Promise<void>> {
  const digest = createHash("sha256").update(name).digest("hex").slice(0, 32);
  const address = `\0shoal-machine-lock-${digest}`;
  const deadline = Date.now() + waitMs;
  for (;;) {
    const release = await bind(address);
    if (release !== null) return release;
    const remainingMs = deadline - Date.now();
    if (remainingMs <= 0) {
      throw failure(
        "unavailable",
        `waiting for ${name}: another shoal command has held the lock for more than ${waitMs / 1000} s; try again when it has finished`,
      );
    }
    await waitForRelease(address, remainingMs);
  }
}

/**
 * Binds the address and returns a function that releases it. Returns null if the address is in use.
 */
function bind(address: string): Promise<(() => Promise<void>) | null> {
  const waiters = new Set<Socket>();
  const server: Server = createServer((socket) => {
    waiters.add(socket);
    socket.on("close", () => waiters.delete(socket));
    socket.on("error", () => waiters.delete(socket));
  });
  return new Promise((resolve, reject) => {
    server.once("error", (error: NodeJS.ErrnoException) => {
      if (error.code === "EADDRINUSE") resolve(null);
      else reject(failure("internal", `binding a lock: ${error.message}`, error));
    });
    server.listen(address, () => {
      resolve(
        () =>
          new Promise((done) => {
            server.close(() => done());
            for (const socket of waiters) socket.destroy();
          }),
      );
    });
  });
}

/** Resolves when the lock has been released, or after `waitMs`. */
function waitForRelease(address: string, waitMs: number): Promise<void> {
  return new Promise((resolve) => {
    const socket = connect(address);
    const timer = setTimeout(() => socket.destroy(), waitMs);
    const finish = (): void => {
      clearTimeout(timer);
      // Pause briefly, so that several waiters do not retry in a tight loop.
      setTimeout(resolve, Math.min(pollIntervalMs, Math.max(0, waitMs)));
    };
    socket.resume();
    socket.once("error", () => socket.destroy());
    socket.once("close", finish);
  });
}
