/**
 * Derives the reason from a status that has only text. The releases up to feature level 15 store and
 * report such statuses, and the Engine API has no field for a reason.
 *
 * The sentences in this file are frozen: they are what those releases wrote, and what they still
 * look for. A rewording in task-reason.ts or update-reason.ts must not change them. It has to keep
 * the words below for as long as such a release can be a manager beside this one, or a client.
 */
import type { TaskReason } from "./task-reason.ts";
import type { UpdateReason } from "./update-reason.ts";

export function parseTaskReason(error: string): TaskReason | undefined {
  if (error.startsWith("not ready: ")) return { kind: "not-ready" };
  // The rest of this error is the output of a user's program.
  if (error.startsWith("task: unhealthy container")) return { kind: "unhealthy" };
  const isNodeBlocked = error.includes("cannot start tasks");
  if (error.startsWith("no suitable node")) return { kind: "no-suitable-node", isNodeBlocked };
  if (/^volume \S+ is on .*?, which cannot run the task: /.test(error)) {
    return { kind: "volume-node-unsuitable", isNodeBlocked };
  }
  if (isNodeBlocked) return { kind: "node-blocked" };
  if (error.endsWith(": the actual exit code is unknown")) return { kind: "ended-with-node" };
  if (error.includes("killed because it ran out of memory at its own limit of")) {
    return { kind: "task-out-of-memory" };
  }
  const isNodeOut = error.includes("killed because the node ran out of memory");
  return isNodeOut ? { kind: "node-out-of-memory" } : undefined;
}

export function parseUpdateReason(message: string): UpdateReason | undefined {
  if (message.startsWith("update waits for ")) return { kind: "waiting" };
  if (message.startsWith("update held")) {
    const [summary = "", commands = null] = message.split("; run ");
    const kind = message.startsWith("update held by a user") ? "paused-by-user" : "held";
    return { kind, summary, commands };
  }
  const keepsNewPorts = message.endsWith(
    "; the service keeps its new ports, because the earlier ones are not available",
  );
  if (message.startsWith("canaries aborted: ")) return { kind: "canaries-aborted", keepsNewPorts };
  const isRollback = /^(update rolled back|rollback completed)/.test(message);
  return isRollback ? { kind: "rolled-back", keepsNewPorts } : undefined;
}

/** Returns the `Reason` that the API of these releases lacks in the status of an update. */
export function parseWaitReason(message: string): string | undefined {
  const isQueued = message.startsWith("update waits for the deployment of stack");
  return isQueued ? "queued" : parseUpdateReason(message)?.kind;
}

/** Classifies the error of a task that these releases report only as not ready. */
export function isWrongPortText(error: string): boolean {
  return /^not ready: it (listens on port \d+ only at one address, such as localhost or its host name; make it listen on 0\.0\.0\.0|does not listen on port \d+ of the label shoal\.http, but on [\d, ]+)$/.test(
    error,
  );
}

/** Classifies the `abortReason` of canaries. */
export function isUserAbortText(abortReason: string | null): boolean {
  return abortReason === "a user requested it";
}

/** Classifies the `reason` of a backup's failure. */
export function isBackupCancellationText(reason: string): boolean {
  return reason === "it was canceled";
}

/** Classifies the `error` of a container's record. */
export function isLeaseExpiryText(error: string): boolean {
  return error === "lease expired: the node could not renew it with the managers";
}

/** Returns the ID of the canary that an update's message names, for a swarm that records no deployments. */
export function findEndedCanary(message: string): string | undefined {
  return /canary task (\w+) has ended /.exec(message)?.[1];
}

/** Returns the reason in the `restoreError` of a deployment, which these releases store as a refused abort. */
export function toRestoreReason(error: string): string {
  return error.replace(/^cannot abort [^:]*: /, "");
}
