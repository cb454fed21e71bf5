/** The dependencies of every route. The backend is not one of them: each request brings its caller's. */

import type { Backend } from "../backend/backend.ts";
import type { OffloadCopy } from "../backend/containers.ts";
import type { Clock } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { FailedLookups } from "./failed-lookups.ts";
import type { AcceptWebSocket } from "./upgrades.ts";

export interface ApiContext {
  readonly log: Log;
  readonly clock: Pick<Clock, "now" | "corrected">;
  /** Aborted when the server closes, which ends streaming responses. */
  readonly closing: AbortSignal;
  readonly acceptWebSocket: AcceptWebSocket;
  readonly failedLookups: FailedLookups;
  readonly offloadCopy?: OffloadCopy | undefined;
}

/** The context of one request or connection. */
export interface CallerContext extends ApiContext {
  /** The backend as the caller sees it. */
  readonly backend: Backend;
}

/** Throws Docker's error if this node is not a swarm manager. */
export function requireManager(backend: Backend): void {
  const swarm = backend.system.swarm();
  if (swarm.controlAvailable) return;
  throw failure(
    "unavailable",
    swarm.state === "active"
      ? "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager."
      : 'This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.',
  );
}
