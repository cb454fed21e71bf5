/**
 * Limits how many containers connect to one log receiver at a time. The core connects while it
 * creates a container, so a receiver that does not respond could otherwise occupy all of its threads.
 */
import { Semaphore } from "../../lib/semaphore.ts";
import type { LogReceiver } from "../../model/log-forwarding.ts";
import type { NativeCreate } from "../../wire/native.ts";
import type { WaitFor } from "./slow-steps.ts";

const connectionsMax = 4;

export class LogReceivers {
  /** The receivers that containers are waiting for, keyed by address. */
  readonly #queues = new Map<string, { readonly semaphore: Semaphore; users: number }>();

  /** Calls `create` when it is the container's turn. */
  async connect<T>(
    { logForward }: NativeCreate,
    waitFor: WaitFor,
    create: () => Promise<T>,
  ): Promise<T> {
    if (logForward?.mode !== "blocking") return await create();
    const address = formatAddress(logForward.receiver);
    const queue = this.#queues.get(address) ?? {
      semaphore: new Semaphore(connectionsMax),
      users: 0,
    };
    this.#queues.set(address, queue);
    queue.users++;
    try {
      return await waitFor(`the log receiver ${address}`, () => queue.semaphore.run(create));
    } finally {
      if (--queue.users === 0) this.#queues.delete(address);
    }
  }
}

/** Returns the files and sockets on the host that the core opens for a receiver. */
export function receiverPaths(receiver: LogReceiver): readonly string[] {
  if ("path" in receiver) return [receiver.path];
  if (receiver.kind !== "tls") return [];
  const { caFile, certFile, keyFile } = receiver.tls;
  return [caFile, certFile, keyFile].flatMap((path) => path || []);
}

function formatAddress(receiver: LogReceiver): string {
  if (receiver.kind === "local") return "/dev/log";
  return "path" in receiver ? receiver.path : `${receiver.host}:${receiver.port}`;
}
