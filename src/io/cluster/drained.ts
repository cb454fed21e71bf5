/** Waits for a slow reader without leaking event listeners. */
import { once } from "node:events";
import type { Writable } from "node:stream";

/** Resolves when the stream can accept more data or has closed. */
export async function waitForDrain(stream: Writable): Promise<void> {
  const listeners = new AbortController();
  const { signal } = listeners;
  try {
    await Promise.race([once(stream, "drain", { signal }), once(stream, "close", { signal })]);
  } finally {
    listeners.abort();
  }
}
