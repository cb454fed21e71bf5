/** Follows the record of a deployment. The leader decides, so an interrupted command changes nothing. */

import { setTimeout as sleep } from "node:timers/promises";
import { warn } from "../../../cli/cli.ts";
import { DaemonError } from "../../../cli/client.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import { adviseOnExecError } from "../../../model/exec-advice.ts";
import { formatUser } from "../../login/model/identity.ts";
import { isActivePhase } from "../model/rollout.ts";
import { describeSnapshots, phaseTexts } from "../model/rollout-text.ts";
import type { DeploymentRecordJson, RevisionJson, RolloutJson } from "../model/stack-plan.ts";
import { createRolloutReader } from "./earlier-rollouts.ts";
import type { ServiceProgress } from "./progress.ts";
import { requireWorkingRoutes } from "./rollback-report.ts";
import {
  fetchHistory,
  fetchStack,
  fetchTasks,
  type StackState,
  selectMigrations,
} from "./stack-state.ts";
import { readLastLines } from "./task-output.ts";
import {
  explainProblems,
  listProgress,
  pollIntervalMs,
  readPatiently,
  type StackGoal,
  type Wait,
  waitForServices,
} from "./wait.ts";

interface Observation {
  readonly history: readonly RevisionJson[];
  readonly revision: RevisionJson;
  readonly record: DeploymentRecordJson;
  readonly state: StackState;
  readonly members: readonly ServiceProgress[];
  readonly others: readonly ServiceProgress[];
  /** Set if the leader undoes the deployment after a failure. */
  readonly atomic: RolloutJson | undefined;
}

/** Returns the word for the end, as `waitForServices` does, or throws. */
export async function waitForDeployment(
  wait: Wait,
  number: number,
  goal: StackGoal,
): Promise<string> {
  const { cli, stack, report } = wait;
  const readRollout = createRolloutReader(cli.now);
  for (;;) {
    const seen = await observe(wait, number, goal, readRollout);
    const { record, members, atomic } = seen;
    await showProgress(wait, seen, goal);
    const outcome = record.Result?.Outcome;
    if (outcome === "deployed") return await waitForOthers(wait, seen, goal);
    if (atomic && record.Failure !== null) throw await followFailure(wait, seen, atomic);
    if (outcome !== undefined && record.Failure === null) throw describeReplacement(wait, seen);
    if (outcome !== undefined || record.Hold === "failure" || (record.Hold === "user" && !atomic)) {
      const problems = await explainProblems(wait, listCauses(seen), seen.state, sinceOf(goal));
      const verdict = outcome === undefined && record.Hold === "user" ? "is paused" : "failed";
      throw failure("failed-precondition", `stack ${stack} ${verdict}: ${problems}`);
    }
    if (record.Hold === "promotion" && goal.kind === "deploy") {
      const advice = `To continue or undo the whole deployment, run "shoal stack promote ${stack}" or "shoal stack abort ${stack}"`;
      if (atomic) report.say("advice", advice);
      return "has a held update";
    }
    if (cli.now() >= wait.deadline) {
      const pending = members.filter(({ state }) => state !== "done");
      const details =
        (atomic && record.Hold !== "user") || pending.length === 0
          ? `revision ${number} is in the phase "${record.Phases.at(-1)?.Name}", and the managers continue it; repeat the command to wait again or, if the stack ran before, run "shoal stack abort ${stack}"`
          : await explainProblems(wait, pending, seen.state, sinceOf(goal));
      throw failure(
        "unavailable",
        `stack ${stack} did not converge within ${wait.timeoutMs / 1000} s: ${details}`,
      );
    }
    await sleep(pollIntervalMs, undefined, { signal: cli.signal });
  }
}

async function observe(
  wait: Wait,
  number: number,
  goal: StackGoal,
  readRollout: ReturnType<typeof createRolloutReader>,
): Promise<Observation> {
  const { cli, stack } = wait;
  const [history, state] = await readPatiently(wait, async () => {
    const rows = await fetchHistory(cli, stack).catch((error: unknown) => {
      if (!(error instanceof DaemonError) || error.status !== 404) throw error;
      throw failure("not-found", `stack ${stack} was removed during its deployment`);
    });
    return [rows, await fetchStack(cli, stack)] as const;
  });
  const revision = history.find((one) => one.Revision === number);
  const earlier = state.services.filter(
    ({ UpdateStatus }) =>
      Date.parse(UpdateStatus?.CompletedAt ?? "") <= Date.parse(revision?.CreatedAt ?? ""),
  );
  const acceptsRollback = (name: string) =>
    goal.kind === "rollback" || earlier.some(({ Spec }) => Spec.Name === name);
  const all = listProgress(state, goal, acceptsRollback);
  const record = revision?.Deployment ?? (revision?.Rollout && readRollout(revision.Rollout, all));
  if (revision === undefined || record === undefined) throw replaced(stack, number);
  const names = new Set(record.Members.map(({ Name }) => Name));
  return {
    history,
    revision,
    record,
    state,
    members: all.filter(({ name }) => names.has(name)),
    others: all.filter(({ name, state }) => !names.has(name) && state !== "done"),
    atomic: revision.Rollout?.IsRestoration ? undefined : revision.Rollout,
  };
}

/** Also names the phases that have passed between two polls. */
async function showProgress(wait: Wait, seen: Observation, goal: StackGoal): Promise<void> {
  const { report } = wait;
  const { revision, record, state, members, others, atomic } = seen;
  const showSteps = () =>
    readPatiently(wait, () => report.showSteps(state.services, revision.CreatedAt));
  const reached = new Set<string>(record.Phases.map(({ Name }) => Name));
  for (const [phase, text] of atomic ? phaseTexts.filter(([one]) => reached.has(one)) : []) {
    report.say(phase, text);
    for (const { Volume, ID } of phase === "backup" ? (atomic?.Snapshots ?? []) : []) {
      report.say(`volume ${Volume}`, `Volume ${Volume} has the snapshot ${ID.slice(0, 8)}`);
    }
    if (phase === "steps") await showSteps();
  }
  if (goal.kind === "deploy" && (!atomic || record.Failure !== null)) await showSteps();
  if (atomic && (record.Failure !== null || !(reached.has("steps") || reached.has("update"))))
    return;
  // An unchanged service does not decide the outcome, but may be the cause of a wait.
  report.showProgress([...members.filter(({ isQueued }) => !isQueued), ...others]);
  report.showWarnings(state);
}

/** Only an atomic deployment ends without waiting for the services that it has not changed. */
async function waitForOthers(wait: Wait, seen: Observation, goal: StackGoal): Promise<string> {
  const { cli } = wait;
  const { revision, record, others, atomic } = seen;
  if (!atomic || goal.kind !== "deploy") {
    const judged = { number: revision.Revision, names: record.Members.map(({ Name }) => Name) };
    return await waitForServices(wait, goal, judged);
  }
  for (const { name, text } of others) {
    const line = `service ${name} was not changed, and is not ready: ${text}; see "shoal service explain ${name}"`;
    warn(cli, escapeLine(line));
  }
  if (revision.VolumeAdvice !== undefined) {
    warn(
      cli,
      escapeLine(`WARNING: a task has failed at its first start; ${revision.VolumeAdvice}`),
    );
  }
  return "converged";
}

/** Returns the services that have stopped the deployment, with the record's cause first. */
function listCauses({ record: { Failure }, members }: Observation): readonly ServiceProgress[] {
  const failed = members.filter(({ state }) => state === "failed");
  if (Failure === null) return failed;
  const own = failed.find(({ name }) => name === Failure.Service);
  const text = Failure.Message.replace(`service ${Failure.Service}: `, "");
  const cause = own ?? { name: Failure.Service, state: "failed", text };
  return [cause, ...failed.filter((one) => one !== own)];
}

function sinceOf(goal: StackGoal): string | undefined {
  return goal.kind === "deploy" ? goal.since : undefined;
}

/** Waits until the stack has returned, prints the last lines of what has failed, and returns the error. */
async function followFailure(wait: Wait, seen: Observation, atomic: RolloutJson): Promise<Error> {
  const { cli, stack, report } = wait;
  const { Revision: number, CreatedAt } = seen.revision;
  const { Task: task, Message: message, Snapshots } = atomic;
  const migrated = await listMigrated(wait, seen.state, CreatedAt);
  report.say("failure", `Revision ${number} has failed: ${message}`);
  const lines = task === null ? [] : await readLastLines(cli, task.ID, task.Service);
  const outcome = await followRestoration(wait, number).catch((error: unknown) => {
    if (!(error instanceof ShoalError)) throw error;
    return `its return to the last good revision has not finished: ${errorMessage(error)}`;
  });
  const kept = `The release steps and jobs of ${migrated.join(", ")} that have succeeded are not undone.`;
  if (migrated.length > 0) warn(cli, escapeLine(kept));
  for (const line of [...describeSnapshots(Snapshots), ...lines]) warn(cli, line);
  const advice = adviseOnExecError(message);
  if (advice !== null) warn(cli, advice);
  // The commands depend on the services that the rollback has left.
  const history = await fetchHistory(cli, stack).catch(() => []);
  const volumeAdvice = history.find(({ Revision }) => Revision === number)?.VolumeAdvice ?? [];
  const clauses = [message, volumeAdvice, outcome].flat();
  return failure("failed-precondition", escapeLine(`stack ${stack} failed: ${clauses.join("; ")}`));
}

/** Returns a clause that says what the stack runs now. */
async function followRestoration(wait: Wait, number: number): Promise<string> {
  const { cli, stack, report } = wait;
  for (;;) {
    const history = await readPatiently(wait, () => fetchHistory(cli, stack));
    const find = (wanted: number) => history.find(({ Revision }) => Revision === wanted);
    const [failed, next] = [find(number)?.Rollout, find(number + 1)];
    const error = failed?.RestoreError || next?.Rollout?.RestoreError;
    if (error) return `it was not rolled back: ${error.replace(/^cannot abort [^:]*: /, "")}`;
    if (failed === undefined || (next !== undefined && !next.Rollout?.IsRestoration)) {
      throw replaced(stack, number, next);
    }
    if (next !== undefined && !isActivePhase(next.Rollout?.Phase)) {
      const target = describeTarget(next, history);
      report.say("restoring", `Returning stack ${stack} to ${target}`);
      const goal = { kind: "rollback", revision: next.Revision, names: failed.Services } as const;
      await (next.Deployment
        ? waitForDeployment(wait, next.Revision, goal)
        : waitForServices(wait, goal));
      const degradation = await requireWorkingRoutes(cli, stack, next.Revision).then(
        () => "",
        (error: unknown) => `; ${errorMessage(error)}`,
      );
      return `the stack has returned to ${target}${degradation}`;
    }
    if (cli.now() >= wait.deadline)
      throw failure("unavailable", `see "shoal stack history ${stack}"`);
    await sleep(pollIntervalMs, undefined, { signal: cli.signal });
  }
}

/** Returns the names of the services whose steps or jobs have changed something since `since`. */
async function listMigrated({ cli }: Wait, state: StackState, since: string): Promise<string[]> {
  const names: string[] = [];
  for (const service of selectMigrations(state.services)) {
    const tasks = await fetchTasks(cli, service, since).catch(() => []);
    if (tasks.some(({ Status }) => Status.State === "complete"))
      names.push(service.Spec.Name ?? "");
  }
  return names;
}

/** After several failures, the last good revision is itself a rollback, so its origin is named too. */
function describeTarget({ RollbackTo: target }: RevisionJson, history: readonly RevisionJson[]) {
  if (target === null) return "its earlier services";
  const origin = history.reduceRight(
    (number, { Revision, RollbackTo }) => (Revision === number ? (RollbackTo ?? number) : number),
    target,
  );
  return `revision ${target}${origin === target ? "" : `, which restored revision ${origin}`}`;
}

function describeReplacement({ stack }: Wait, { history, revision }: Observation): ShoalError {
  const { Revision: number, Rollout } = revision;
  if (Rollout?.RestoreError)
    return failure("failed-precondition", escapeLine(Rollout.RestoreError));
  return replaced(
    stack,
    number,
    history.find(({ Revision }) => Revision === number + 1),
  );
}

function replaced(stack: string, number: number, next?: RevisionJson): ShoalError {
  const message = next?.Message ? ` (${next.Message})` : "";
  const other =
    next && `: revision ${next.Revision} by ${formatUser(next.User, next.Identity)}${message}`;
  return failure(
    "failed-precondition",
    escapeLine(
      `stack ${stack} does not run revision ${number}, because another change has replaced it${other ?? ""}; see "shoal stack history ${stack}"`,
    ),
  );
}
