/** Opens the connections from the node that fills a copy to the node that has the volume. */
import type { Duplex } from "node:stream";
import { setTimeout as delay } from "node:timers/promises";
import { failure, ShoalError } from "../../../../lib/errors.ts";
import type { CopyRequest, CopyResponse } from "../../../../wire/volumes.ts";
import { closeIfIdle, closeIfSilent } from "./connection-watch.ts";
import { readLine, writeLine } from "./copy-connection.ts";
import { silentMsMax } from "./limits.ts";

/** How long a request is repeated while the source is unreachable or has not received its assignment. */
const connectMsMax = 10_000;
const connectRetryMs = 100;

export interface CopySession {
  readonly name: string;
  readonly jobId: string;
  /** The directory of the copy, which contains `_data`. */
  readonly directory: string;
  readonly corePath: string;
  readonly connect: () => Promise<Duplex>;
  readonly signal: AbortSignal;
  /** What rsync has measured about the connection. It is shared by all jobs for the source. */
  readonly link: { isFast: boolean };
}

/** Sends a request on a new connection, which closes when the session's signal aborts. */
export async function request(
  session: CopySession,
  operation: CopyRequest["operation"],
): Promise<{ readonly connection: Duplex; readonly response: CopyResponse }> {
  const { name, jobId, connect, signal } = session;
  const deadline = performance.now() + connectMsMax;
  for (;;) {
    let connection: Duplex | null = null;
    try {
      connection = await connect();
      const destroy = connection.destroy.bind(connection, undefined);
      connection.on("error", () => {});
      signal.addEventListener("abort", destroy);
      connection.once("close", () => signal.removeEventListener("abort", destroy));
      signal.throwIfAborted();
      closeIfIdle(connection);
      closeIfSilent(connection, () => ping(session));
      writeLine(connection, { name, jobId, operation, canSync: true } satisfies CopyRequest);
      const response = ((await readLine(connection)) ?? {}) as CopyResponse;
      if (response.error === undefined) return { connection, response };
      const code = response.isTransient === true ? "unavailable" : "failed-precondition";
      throw failure(code, String(response.error));
    } catch (error) {
      connection?.destroy();
      const isTransient = error instanceof ShoalError && error.code === "unavailable";
      if (!isTransient || performance.now() > deadline) throw error;
    }
    await delay(connectRetryMs, undefined, { signal });
  }
}

/** Resolves if the source's daemon responds. An earlier release responds with an error. */
async function ping({ name, jobId, connect }: CopySession): Promise<void> {
  const connection = (await connect()).on("error", () => {});
  const timer = setTimeout(() => connection.destroy(), silentMsMax).unref();
  try {
    writeLine(connection, { name, jobId, operation: "ping" } satisfies CopyRequest);
    await readLine(connection);
  } finally {
    clearTimeout(timer);
    connection.destroy();
  }
}
