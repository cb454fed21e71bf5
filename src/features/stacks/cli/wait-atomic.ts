/** Follows an atomic deployment. The leader decides, so an interrupted command changes nothing. */

import { setTimeout as sleep } from "node:timers/promises";
import { warn } from "../../../cli/cli.ts";
import { DaemonError } from "../../../cli/client.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import { adviseOnExecError } from "../../../model/exec-advice.ts";
import { isActivePhase, stableMsMin } from "../model/rollout.ts";
import { describeSnapshots, phaseTexts } from "../model/rollout-text.ts";
import type { RevisionJson, RolloutJson } from "../model/stack-plan.ts";
import {
  fetchHistory,
  fetchStack,
  fetchTasks,
  type StackState,
  selectMigrations,
} from "./stack-state.ts";
import { readLastLines } from "./task-output.ts";
import { listProgress, pollIntervalMs, readPatiently, type Wait, waitForServices } from "./wait.ts";

export async function waitForRollout(wait: Wait, number: number): Promise<void> {
  const { cli, stack, report } = wait;
  let heldAt: number | null = null;
  for (;;) {
    const [history, state] = await readPatiently(wait, async () => {
      const rows = await fetchHistory(cli, stack).catch((error: unknown) => {
        if (!(error instanceof DaemonError) || error.status !== 404) throw error;
        throw failure("not-found", `stack ${stack} was removed during its deployment`);
      });
      return [rows, await fetchStack(cli, stack)] as const;
    });
    const {
      Rollout: rollout,
      CreatedAt = "",
      VolumeAdvice,
    } = history.find((one) => one.Revision === number) ?? {};
    if (rollout === undefined || rollout.Phase === "superseded") throw replaced(stack, number);
    const { Phase: phase, Services: names } = rollout;
    const hasFailed = phase === "failing" || phase === "failed";
    const showSteps = () => readPatiently(wait, () => report.showSteps(state.services, CreatedAt));
    await showPhases(wait, rollout, showSteps);
    if (hasFailed) {
      await showSteps();
      throw await followFailure(wait, number, rollout, await listMigrated(wait, state, CreatedAt));
    }
    const all = listProgress(state, { kind: "deploy" });
    const progress = all.filter(({ name }) => names.includes(name));
    // An unchanged service does not decide the outcome, but may be the cause of a wait.
    const troubled = all.filter((one) => !names.includes(one.name) && one.state !== "done");
    if (["steps", "update", "succeeded"].includes(phase)) {
      report.showProgress([...progress.filter(({ isQueued }) => !isQueued), ...troubled]);
      report.showWarnings(state);
    }
    if (phase === "succeeded") {
      for (const { name, text } of troubled) {
        const line = `service ${name} was not changed, and is not ready: ${text}; see "shoal service explain ${name}"`;
        warn(cli, escapeLine(line));
      }
      if (VolumeAdvice !== undefined) {
        warn(cli, escapeLine(`WARNING: a task has failed at its first start; ${VolumeAdvice}`));
      }
      return report.say("end", `Stack ${stack} converged`);
    }
    const isHeld =
      phase === "update" &&
      progress.some((one) => one.isHeld) &&
      progress.every((one) => one.state === "done");
    heldAt = isHeld ? (heldAt ?? cli.now()) : null;
    if (heldAt !== null && cli.now() - heldAt >= stableMsMin) {
      report.say(
        "advice",
        `To continue or undo the whole deployment, run "shoal stack promote ${stack}" or "shoal stack abort ${stack}"`,
      );
      return report.say("end", `Stack ${stack} has a held update`);
    }
    if (cli.now() >= wait.deadline) {
      throw failure(
        "unavailable",
        `stack ${stack} did not converge within ${wait.timeoutMs / 1000} s: revision ${number} is in the phase "${phase}", and the managers continue it; repeat the command to wait again or, if the stack ran before, run "shoal stack abort ${stack}"`,
      );
    }
    await sleep(pollIntervalMs, undefined, { signal: cli.signal });
  }
}

/** Also names the phases that have passed between two polls. */
async function showPhases(
  { report }: Wait,
  { Phase: current, Snapshots }: RolloutJson,
  showSteps: () => Promise<void>,
): Promise<void> {
  const last = current === "succeeded" ? "update" : current;
  const reached = phaseTexts.slice(0, phaseTexts.findIndex(([phase]) => phase === last) + 1);
  for (const [phase, text] of reached) {
    if (phase !== "backup" || current === "backup" || Snapshots.length > 0) report.say(phase, text);
    for (const { Volume, ID } of phase === "backup" ? Snapshots : []) {
      report.say(`volume ${Volume}`, `Volume ${Volume} has the snapshot ${ID.slice(0, 8)}`);
    }
    if (phase === "steps") await showSteps();
  }
}

/** Waits until the stack has returned, prints the last lines of what has failed, and returns the error. */
async function followFailure(
  wait: Wait,
  number: number,
  rollout: RolloutJson,
  migrated: readonly string[],
): Promise<Error> {
  const { cli, stack, report } = wait;
  const { Task: task, Message: message, Snapshots } = rollout;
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
    if (failed === undefined || (next !== undefined && !isRestoration(next))) {
      throw replaced(stack, number);
    }
    if (next !== undefined && !isActivePhase(next.Rollout?.Phase)) {
      const target = describeTarget(next, history);
      report.say("restoring", `Returning stack ${stack} to ${target}`);
      const names = failed.Services;
      await waitForServices(wait, { kind: "rollback", revision: next.Revision, names });
      return `the stack has returned to ${target}`;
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

function isRestoration({ Rollout }: RevisionJson): boolean {
  return Rollout?.IsRestoration === true;
}

function replaced(stack: string, number: number): ShoalError {
  return failure(
    "failed-precondition",
    `stack ${stack} does not run revision ${number}, because another change has replaced it; see "shoal stack history ${stack}"`,
  );
}
