/** Says why a task waits or has ended, and what to do about it. */
import { command, type Message, say } from "../lib/advice.ts";
import type { CauseCode } from "../lib/cause-codes.ts";
import { adviseOnExecError } from "./exec-advice.ts";
import type { Task } from "./task.ts";

type Explained = Pick<Task, "status">;

/** Returns the error or the state of a task, with the code of its cause. */
export function describeTask(task: Explained | null): Message | null {
  if (task === null) return null;
  const { error, state, reason } = task.status;
  const text = error || (state === "complete" ? "task: exit (0)" : `the task is ${state}`);
  return { text, code: findTaskCause(task), objects: [], actions: reason?.actions ?? [] };
}

export function findTaskCause({ status }: Explained): CauseCode | null {
  const { reason, state, exitCode, error } = status;
  if (reason !== undefined && reason.kind !== "other") return reason.kind;
  if (adviseOnExecError(error ?? "") !== null) return "missing-interpreter";
  if (state === "rejected") return "task-rejected";
  if (state === "failed" && exitCode === null) return "start-failed";
  return state === "failed" || state === "complete" ? "task-failed" : null;
}

/** `name` is that of the task's service. */
export function adviseOnFailure(task: Explained | null, name: string): Message {
  const update = (flag: string) =>
    command("service update", name, { flags: [flag, { placeholder: "SIZE" }] });
  const kind = task?.status.reason?.kind;
  if (kind === "task-out-of-memory") {
    return say`Raise the limit with ${update("--limit-memory")}, or reduce the program's use.`;
  }
  if (kind === "node-out-of-memory") {
    return say`Reserve what it needs with ${update("--reserve-memory")}, and limit the other services on its node.`;
  }
  const execAdvice = adviseOnExecError(task?.status.error ?? "");
  if (execAdvice !== null) return execAdvice;
  return task?.status.state === "rejected" || task?.status.exitCode === null
    ? "The container did not start, so correct what the error names."
    : say`Read the output of the tasks with ${command("service logs", name)}.`;
}
