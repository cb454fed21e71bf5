/** Requests that a manager hands on to the node where a task's container runs, and that this node takes from managers. */

import type { Backend } from "../backend/backend.ts";
import { failure } from "../lib/errors.ts";
import { withoutVersion } from "./version.ts";

/** A request for a container, or for a program that `docker exec` made in one. */
export interface TaskRequest {
  readonly kind: "containers" | "exec";
  readonly reference: string;
  readonly verb: string;
}

/** Shares of processors and memory that are in use, by node. Managers ask the leader, whom nodes tell it. */
export const nodeLoadsPath = "/shoal/v1/nodes/load";

/** The methods of each path below a container or a program. All that changes a task is its service's affair. */
const methods: Readonly<Record<TaskRequest["kind"], Readonly<Record<string, readonly string[]>>>> =
  {
    containers: {
      archive: ["GET", "HEAD", "PUT"],
      attach: ["POST"],
      changes: ["GET"],
      exec: ["POST"],
      export: ["GET"],
      json: ["GET"],
      logs: ["GET"],
      resize: ["POST"],
      stats: ["GET"],
      top: ["GET"],
      wait: ["POST"],
    },
    exec: { json: ["GET"], resize: ["POST"], start: ["POST"] },
  };

/** Null for every other request. */
export function taskRequestOf(method = "", url = "/"): TaskRequest | null {
  const match = /^\/(containers|exec)\/([^/?]+)\/([a-z]+)(?=\?|$)/.exec(withoutVersion(url));
  if (match === null) return null;
  const [, kind, part = "", verb = ""] = match;
  const asked = kind === "exec" ? "exec" : "containers";
  if (methods[asked][verb]?.includes(method) !== true) return null;
  try {
    return { kind: asked, reference: decodeURIComponent(part), verb };
  } catch {
    // Broken escapes: the usual routes say so.
    return null;
  }
}

/** `url` with another container in the place of the one that it names. */
export function withReference(url: string, reference: string): string {
  return url.replace(/\/(containers|exec)\/[^/?]+\//, `/$1/${encodeURIComponent(reference)}/`);
}

/** Refuses what a manager may not ask of this node: anything but the load of nodes, and the requests above for containers of tasks. */
export async function refuseOthers(
  { containers }: Pick<Backend, "containers">,
  method: string | undefined,
  url: string | undefined,
): Promise<void> {
  if (method === "GET" && url === nodeLoadsPath) return;
  const request = taskRequestOf(method, url);
  if (request === null) {
    throw failure("forbidden", `${method} ${url}: a manager does not ask this of another node`);
  }
  const { kind, reference } = request;
  const id = kind === "exec" ? (await containers.execs.get(reference)).containerId : reference;
  const { labels } = await containers.get(id);
  if (labels["com.docker.swarm.task.id"] === undefined) {
    throw failure("forbidden", `container ${reference} is no task's: ask its own node`);
  }
}
