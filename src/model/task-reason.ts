/**
 * The reasons for a task's error on which decisions depend, and their texts. Earlier releases and
 * API clients have only the text, so see status-text.ts before you reword one.
 */
import { type Action, type Message, toAdvice } from "../lib/advice.ts";
import { ShoalError } from "../lib/errors.ts";
import { type WithChecksum, withChecksum } from "./reason.ts";

export const taskReasonKinds: readonly TaskReason["kind"][] = [
  "no-suitable-node",
  "volume-node-unsuitable",
  "node-blocked",
  "not-ready",
  "wrong-port",
  "unhealthy",
  "ended-with-node",
  "task-out-of-memory",
  "node-out-of-memory",
  "filled-disk",
  "disk-hold",
  "second-writer",
  "replaces-writer",
  "other",
];

/** `actions` are the commands that the error advises. Only the managers write them. */
export type TaskReason = TaskCause & { readonly actions?: readonly Action[] };

type TaskCause =
  /** The scheduler rejects every node. `isNodeBlocked` is true if it rejects one for a condition. */
  | { readonly kind: "no-suitable-node"; readonly isNodeBlocked: boolean }
  /** The scheduler rejects the node that has the task's managed volume. */
  | { readonly kind: "volume-node-unsuitable"; readonly isNodeBlocked: boolean }
  /** A condition blocks the only node on which the task can run. */
  | { readonly kind: "node-blocked" }
  /** The task fails its readiness check. */
  | { readonly kind: "not-ready" }
  /** The starting task listens on other ports than those of its routes, or at another address. */
  | ({ readonly kind: "wrong-port" } & StartHealth)
  /** The task was stopped because it failed its health check. */
  | { readonly kind: "unhealthy" }
  /** The container was gone after a power failure or a reboot. */
  | { readonly kind: "ended-with-node" }
  /** The kernel killed the task at its own memory limit. */
  | { readonly kind: "task-out-of-memory" }
  | { readonly kind: "node-out-of-memory" }
  /** The task has ended after it filled its node's disk. */
  | { readonly kind: "filled-disk" }
  /** The task is not placed, because another task of its service has filled a node's disk. */
  | { readonly kind: "disk-hold" }
  /** The task would write to a database or to its predecessor's data beside a writer that nothing stops. */
  | { readonly kind: "second-writer" }
  /** The only other writer of the task's database is the task that it replaces. */
  | { readonly kind: "replaces-writer" }
  /** No decision depends on the cause, but the error advises a command. */
  | { readonly kind: "other" };

/** What the health check of a container, which can be that of its image, says about its start. */
export interface StartHealth {
  /** True if it has a health check, and has passed it. */
  readonly isHealthy: boolean;
  readonly startPeriodMs: number;
}

/** The fields of a task's status that say why it waits or has failed. */
export interface TaskError {
  readonly error: string;
  /** Absent if no decision depends on the cause. */
  readonly reason?: WithChecksum<TaskReason>;
}

type Explained = Pick<TaskError, "reason">;

export function taskError(message: Message, cause?: TaskReason): TaskError {
  const { text: error, actions } = toAdvice(message);
  const reason =
    actions.length === 0 ? cause : { ...(cause ?? { kind: "other" as const }), actions };
  return reason === undefined ? { error } : { error, reason: withChecksum(reason, error) };
}

/** Interrupts a step that has to wait, and carries the error for the task's status. */
export class WaitError extends ShoalError {
  readonly taskError: TaskError;
  constructor(reason: TaskError | string) {
    const error = typeof reason === "string" ? taskError(reason) : reason;
    super("unavailable", error.error);
    this.taskError = error;
  }
}

/** Returns the error with a text that says more, and the same reason. */
export function withDetail({ error, reason }: TaskError, detail: string): TaskError {
  return taskError(error + detail, reason);
}

/** Returns the status with another error, and without the reason for its previous one. */
export function withError<S extends Explained & { readonly error: string | null }>(
  status: S,
  next: TaskError | null,
): S {
  if (status.reason === undefined) return { ...status, error: null, ...next };
  const { reason: _, ...rest } = status;
  return { ...rest, error: null, ...next } as S;
}

/** Returns true if the error would be different, or gone, without a node's blocking condition. */
export function involvesBlockedNode({ reason }: Explained): boolean {
  if (reason?.kind === "no-suitable-node" || reason?.kind === "volume-node-unsuitable") {
    return reason.isNodeBlocked === true;
  }
  return reason?.kind === "node-blocked";
}

/** `subject` is a text such as "node w1" or "4 nodes". */
export function cannotStartTasks(subject: string): string {
  return `${subject} cannot start tasks`;
}

/** `text` contains the result of `cannotStartTasks`. */
export function nodeBlockedError(text: Message): TaskError {
  return taskError(text, { kind: "node-blocked" });
}

/** `rejections` summarizes why the scheduler rejects the nodes. Its text is empty without nodes. */
export function noSuitableNodeError(rejections: TaskError): TaskError {
  const details = rejections.error === "" ? "" : ` (${rejections.error})`;
  const isNodeBlocked = involvesBlockedNode(rejections);
  return taskError(`no suitable node${details}`, { kind: "no-suitable-node", isNodeBlocked });
}

export function volumeNodeError(volume: string, node: string, cause: TaskError): TaskError {
  // A task that waits for evicted tasks to stop keeps its error, which already names the volume.
  if (cause.reason?.kind === "volume-node-unsuitable") return cause;
  return taskError(`volume ${volume} is on ${node}, which cannot run the task: ${cause.error}`, {
    kind: "volume-node-unsuitable",
    isNodeBlocked: involvesBlockedNode(cause),
  });
}

export function notReadyError(detail: string): TaskError {
  return taskError(`not ready: ${detail}`, { kind: "not-ready" });
}

export function wrongPortError(detail: string, health: StartHealth): TaskError {
  return taskError(notReadyError(detail).error, { kind: "wrong-port", ...health });
}

export function filledDiskError(exit: string): TaskError {
  return taskError(`${exit}; it filled the disk of its node`, { kind: "filled-disk" });
}

export type ExitCause =
  | { readonly kind: "ended-with-node" | "node-out-of-memory" }
  | { readonly kind: "task-out-of-memory"; readonly limitBytes: number }
  /** The monitor of an earlier release does not say which limit was reached. */
  | { readonly kind: "out-of-memory" };

/** Returns the error of a container that has exited. It begins with Docker's text. */
export function exitError(exitCode: number, cause: ExitCause | null): TaskError {
  const exit = `task: non-zero exit (${exitCode})`;
  if (cause === null) return taskError(exit);
  const { kind } = cause;
  switch (kind) {
    case "ended-with-node":
      return taskError(`${exit}: the actual exit code is unknown`, { kind });
    case "node-out-of-memory":
      return taskError(`${exit}: killed because the node ran out of memory`, { kind });
    case "task-out-of-memory": {
      const limit = `its own limit of ${Number((cause.limitBytes / 1024 ** 2).toFixed(1))} MiB`;
      return taskError(`${exit}: killed because it ran out of memory at ${limit}`, { kind });
    }
    case "out-of-memory":
      return taskError(`${exit}: killed because it ran out of memory`);
    default:
      return kind satisfies never;
  }
}
