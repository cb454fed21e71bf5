/** Explains a deployment that has not succeeded: its cause, the output of its task, and what to run next. */
import { escapeLine } from "../../../cli/output/escape.ts";
import {
  type Advice,
  command,
  getText,
  joinAdvice,
  type Message,
  named,
  say,
  toAdvice,
  withCode,
} from "../../../lib/advice.ts";
import type { CauseCode } from "../../../lib/cause-codes.ts";
import { failure, type ShoalError } from "../../../lib/errors.ts";
import { readAdvice } from "../../../model/diagnosis.ts";
import { findEndedCanary } from "../../../model/status-text.ts";
import type { ServiceJson, TaskJson } from "../../../specs/engine-types.ts";
import { formatUser } from "../../login/model/identity.ts";
import { stableMsMin } from "../model/deployment.ts";
import type { DeploymentRecordJson, RevisionJson } from "../model/stack-plan.ts";
import type { ServiceProgress } from "./progress.ts";
import { DeploymentFailure, type FailureDetails } from "./report/events.ts";
import { fetchHistory, type StackState } from "./stack-state.ts";
import { readLastLines } from "./task-output.ts";
import type { Wait } from "./wait-context.ts";

export interface Problems {
  readonly verdict: "failed" | "paused" | "timeout";
  readonly services: readonly ServiceProgress[];
  readonly state: StackState;
  /** The manager's time before the deployment's first write. */
  readonly since: string | undefined;
  /** Words that come before the services. */
  readonly remark?: string;
  readonly recorded?: DeploymentRecordJson["Failure"];
}

/** Returns the error for services that have not converged, and that the managers leave as they are. */
export async function explainProblems(wait: Wait, problems: Problems): Promise<DeploymentFailure> {
  const { cli, stack } = wait;
  const { verdict, services, state, since, remark = "", recorded = null } = problems;
  // The record names a service even if its tasks look well by now.
  const isListed = recorded === null || services[0]?.name === recorded.Service;
  const states: string[] = isListed ? [] : [recorded.Message];
  let culprit = await findCulprit(wait, state, recorded, since);
  for (const { name, text } of services) {
    const service = findService(state, name);
    const tasks =
      service && since ? await wait.follower.readTasks(service, since).catch(() => []) : [];
    const failed = tasks.findLast(({ Status }) => ["failed", "rejected"].includes(Status.State));
    const { Err: error = "" } = failed?.Status ?? {};
    // The message of a step has its exit code.
    const isKnown = text.includes(error) || (!!failed?.OneOff && !!getExitCode(failed));
    states.push(`${name}: ${text}${isKnown ? "" : ` (${error})`}`);
    const ID = findEndedCanary(text) ?? failed?.ID;
    if (ID === undefined || (culprit?.output.length ?? 0) > 0) continue;
    const other = await describeTask(wait, state, { ID, Service: name });
    if (culprit === null || other.output.length > 0) culprit = other;
  }
  // Docker's daemon has no history.
  const latest = (await fetchHistory(cli, stack).catch(() => [])).at(-1);
  if (latest?.VolumeAdvice !== undefined) states.push(latest.VolumeAdvice);
  const first = recorded?.Service || services[0]?.name;
  const look = first ? command("service explain", first) : command("stack history", stack);
  const cause = remark + states.join("; ");
  const headlines = { failed: "failed", paused: "is paused", timeout: describeTimeout(wait) };
  const codes = {
    failed: culprit?.code,
    paused: "deployment-paused",
    timeout: "wait-timeout",
  } as const;
  const advice =
    latest?.Advice === undefined ? "" : say`. ${readAdvice(latest.Advice, latest.Diagnosis)}`;
  const message = say`stack ${named("stack", stack)} ${headlines[verdict]}: ${cause}; see ${look}${advice}`;
  const diagnosis = verdict === "failed" ? readDiagnosis(recorded) : "";
  return new DeploymentFailure(
    verdict === "timeout" ? "unavailable" : "failed-precondition",
    withMeaning(message, [diagnosis, withCode(codes[verdict] ?? "deployment-failed", "")]),
    {
      cause: cause + getText(advice),
      service: culprit?.service ?? first ?? null,
      task: culprit?.task ?? null,
      output: culprit?.output ?? [],
      undoing: null,
      notes: [],
    },
  );
}

export function replaced(stack: string, number: number | null, next?: RevisionJson): ShoalError {
  const note = next?.Message ? ` (${next.Message})` : "";
  const other = next
    ? `: revision ${next.Revision} by ${formatUser(next.User, next.Identity)}${note}`
    : "";
  const message = say`stack ${named("stack", stack)} does not run revision ${String(number)}, because another change has replaced it${escapeLine(other)}; see ${command("stack history", stack)}`;
  return failure("failed-precondition", withCode("deployment-replaced", message));
}

export function describeTimeout({ timeoutMs }: Wait): string {
  return `did not converge within ${timeoutMs / 1000} s`;
}

export interface Culprit extends Pick<FailureDetails, "service" | "task" | "output"> {
  /** Undefined if the task has not failed, or is gone. */
  readonly code: CauseCode | undefined;
  /** The task's error, or "". */
  readonly error: string;
}

/**
 * Describes the task that a failure names. The record has none if the service was already crashing
 * at `since`, so its last crash is taken then, unless the service had recovered from it.
 */
export async function findCulprit(
  wait: Wait,
  state: StackState,
  recorded: DeploymentRecordJson["Failure"],
  since: string | undefined,
): Promise<Culprit | null> {
  if (recorded === null) return null;
  if (recorded.Task !== null) return await describeTask(wait, state, recorded.Task);
  const service = findService(state, recorded.Service);
  const { code } = readDiagnosis(recorded);
  if (service === undefined || (code !== null && code !== "task-failed")) return null;
  const tasks = await wait.follower.readTasks(service).catch(() => []);
  const isStable = ({ Status: { State, Timestamp = "" } }: TaskJson) =>
    State === "running" && Date.parse(Timestamp) <= Date.parse(since ?? "") - stableMsMin;
  const last = tasks.findLast((task) => task.Status.State === "failed" || isStable(task));
  if (last?.Status.State !== "failed") return null;
  return await describeTask(wait, state, { ID: last.ID, Service: recorded.Service });
}

/** Reads what is known about a task, which a rollback may remove at any time. */
async function describeTask(
  { cli, follower }: Wait,
  state: StackState,
  { ID: id, Service: name }: { readonly ID: string; readonly Service: string },
): Promise<Culprit> {
  const service = findService(state, name);
  const tasks = service ? await follower.readTasks(service).catch(() => []) : [];
  const task = tasks.find(({ ID }) => ID === id);
  const isMigration = task?.OneOff !== undefined || service?.JobStatus !== undefined;
  const codes: Readonly<Record<string, CauseCode>> = {
    failed: isMigration ? "migration-failed" : "task-failed",
    rejected: "task-rejected",
  };
  return {
    code: codes[task?.Status.State ?? ""],
    error: task?.Status.Err ?? "",
    service: name,
    task: { id, exitCode: task ? getExitCode(task) : null },
    output: await readLastLines(cli, id, name),
  };
}

/** Returns the meaning that the daemon gives a failure, which an earlier release does not. */
export function readDiagnosis(recorded: DeploymentRecordJson["Failure"]): Advice {
  const advice = readAdvice("", recorded?.Diagnosis);
  // The task or the phase may tell more than the general code.
  return advice.code === "deployment-failed" ? { ...advice, code: null } : advice;
}

/** Adds the first code and all objects and commands of `meanings` to a message, and escapes its text. */
export function withMeaning(message: Message, meanings: readonly Message[]): Advice {
  return { ...joinAdvice([...meanings, message], ""), text: escapeLine(toAdvice(message).text) };
}

function findService({ services }: StackState, name: string): ServiceJson | undefined {
  return services.find(({ Spec }) => Spec.Name === name);
}

/** The Engine API gives 0 for a task that has never started, so only another code says anything. */
function getExitCode({ Status }: TaskJson): number | null {
  return Status.State === "failed" ? Status.ContainerStatus?.ExitCode || null : null;
}
