/**
 * Lets one run at a time use the virtual machines of this host. Runs from all checkouts share the
 * guests' names and their cached images, and a run begins by removing the guests.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";

/** Returns a function that releases the lock. The lock also ends with this process. */
export async function lockGuests(path = "/run/lock/shoal-guests"): Promise<() => Promise<void>> {
  // Another process holds the lock, so that guests that are kept running cannot inherit it.
  const holder = spawn("flock", ["--nonblock", path, "sh", "-c", "echo; exec cat"], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  const ended = once(holder, "close");
  const isLocked = await Promise.race([
    once(holder.stdout, "data").then(() => true),
    ended.then(() => false),
  ]);
  if (!isLocked) {
    throw new Error(
      `cannot lock ${path}, because another run is using this host's virtual machines. Run this again when it has ended.`,
    );
  }
  return async () => {
    holder.stdin.end();
    await ended;
  };
}

/** Vitest calls this before the first test, and its result after the last. */
export function setup(): Promise<() => Promise<void>> {
  return lockGuests();
}
