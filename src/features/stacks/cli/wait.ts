/** Waits until the services of a stack are running that no record of a deployment judges. */

import { setTimeout as sleep } from "node:timers/promises";
import { isTransient } from "../../../cli/polling.ts";
import { command, named, say, withCode } from "../../../lib/advice.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { findCheckJob } from "../../../model/canary.ts";
import type { ServiceJson } from "../../../specs/engine-types.ts";
import { failedCopyState } from "../../volumes/model/initial-copy.ts";
import { stableMsMin } from "../model/deployment.ts";
import { describeTimeout, explainProblems, replaced } from "./failure.ts";
import { computeProgress, type ServiceProgress } from "./progress.ts";
import type { WaitEnd } from "./report/events.ts";
import type { StackState } from "./stack-state.ts";
import type { Wait } from "./wait-context.ts";

const retryPauseMs = 500;
/** How long a manager may be unable to answer, as during an election, before a wait gives up. */
const outageMsMax = 60_000;

/** The command that the wait follows. */
export type StackGoal =
  /**
   * Only an operator can continue a held update, so a deployment does not wait for that. `since` is
   * the manager's time before the deployment's first write, if it has sent one.
   */
  | { readonly kind: "deploy"; readonly since?: string | undefined; readonly isUnchanged?: boolean }
  | { readonly kind: "promote"; readonly promoted: readonly string[] }
  | {
      readonly kind: "rollback";
      readonly revision: number | null;
      /** The services that the rollback restores. */
      readonly names: readonly string[];
    };

/** `follows` is the revision whose record decides, if the daemon has one for the command. */
export type WaitGoal = StackGoal & { readonly follows?: number | null };

/**
 * Throws `unavailable` on timeout, and `failed-precondition` if a service has failed permanently.
 * `judged` is a revision that has been deployed, with the names of its members.
 */
export async function waitForServices(
  wait: Wait,
  goal: StackGoal,
  judged?: { readonly number: number; readonly names: readonly string[] },
): Promise<WaitEnd> {
  const { cli, stack, report } = wait;
  if (judged === undefined) beginUpdate(wait, goal);
  // The services that a deployment has not changed need no watch, unless they are seen to start.
  let convergedAt: number | null = judged ? Number.NEGATIVE_INFINITY : null;
  const remark = judged ? `revision ${judged.number} is deployed, but has not changed ` : "";
  let acceptsRollback: ((name: string) => boolean) | undefined;
  for (;;) {
    const state = await readPatiently(wait, () => wait.follower.readState());
    const since = goal.kind === "deploy" ? goal.since : undefined;
    if (since !== undefined)
      await readPatiently(wait, () => report.showSteps(state.services, since));
    // The rollback of a service that the deployment has not changed belongs to another one.
    acceptsRollback ??= judged ? () => true : listExpectedRollbacks(goal, state.services);
    const progress = listProgress(state, goal, acceptsRollback).filter(
      ({ name }) => !judged?.names.includes(name),
    );
    report.showProgress(progress);
    report.showWarnings(state);
    if (goal.kind === "rollback") await requireRevision(wait, goal.revision);
    const explain = (verdict: "failed" | "timeout", services: readonly ServiceProgress[]) =>
      explainProblems(wait, { verdict, services, state, since, remark });
    const failed = progress.filter(({ state }) => state === "failed");
    if (failed.length > 0) throw await explain("failed", failed);
    const pending = progress.filter(({ state }) => state === "open");
    convergedAt = pending.length > 0 ? null : (convergedAt ?? cli.now());
    if (
      convergedAt !== null &&
      (wait.follower.confirmedAt - convergedAt >= stableMsMin || wasStable(state, goal))
    ) {
      return progress.some((service) => service.isHeld) ? "held" : "converged";
    }
    if (cli.now() >= wait.deadline) {
      if (pending.length > 0) throw await explain("timeout", pending);
      const message = say`stack ${named("stack", stack)} ${describeTimeout(wait)}: its services are running but have not been stable for long enough`;
      throw failure("unavailable", withCode("wait-timeout", message));
    }
    await wait.follower.pause();
  }
}

/** Begins the only phase of a change that is not an atomic deployment. */
export function beginUpdate({ report }: Wait, { kind }: StackGoal): void {
  report.say("phase", { kind: "phase", name: kind === "rollback" ? "rollback" : "update" });
}

/** A deployment that has changed nothing need not watch tasks that have worked for a while. */
function wasStable({ services, getTasks }: StackState, goal: StackGoal): boolean {
  if (goal.kind !== "deploy" || !goal.isUnchanged || goal.since === undefined) return false;
  const latest = Date.parse(goal.since) - stableMsMin;
  return services
    .flatMap((service) => getTasks(service).current)
    .every(({ Status }) => Date.parse(Status.Timestamp ?? "") <= latest);
}

export function listProgress(
  { services, copies, getTasks }: StackState,
  goal: StackGoal,
  acceptsRollback: (name: string) => boolean = () => false,
): ServiceProgress[] {
  return selectServices(goal, services).map((service) => {
    const { Name: name = "" } = service.Spec;
    const own = copies.filter(({ Services }) => Services.includes(name));
    const failed = own.find(({ State }) => State === failedCopyState);
    const { Notice: text } = failed ?? own[0] ?? {};
    if (text) return { name, state: failed === undefined ? "open" : "failed", text };
    const { current, outdated } = getTasks(service);
    return computeProgress(service, current, outdated, {
      acceptsRollback: acceptsRollback(service.Spec.Name ?? ""),
      acceptsHold: goal.kind === "deploy",
    });
  });
}

/** Repeats a read while the manager is down or has no leader, because the deployment outlasts that. */
export async function readPatiently<T>(
  { cli, stack, deadline, report }: Wait,
  read: () => Promise<T>,
): Promise<T> {
  const giveUpAt = Math.min(deadline, cli.now() + outageMsMax);
  for (;;) {
    try {
      const result = await read();
      report.say("outage", { kind: "outage", error: null });
      return result;
    } catch (error) {
      if (cli.signal.aborted || !isTransient(error)) throw error;
      if (cli.now() >= giveUpAt) {
        const message = say`waiting for stack ${named("stack", stack)}: ${errorMessage(error)}; the outcome is unknown, because the managers continue without this command; see ${command("stack history", stack)}`;
        throw failure("unavailable", withCode("connection-lost", message), error);
      }
      report.say("outage", { kind: "outage", error: errorMessage(error) });
    }
    await sleep(retryPauseMs, undefined, { signal: cli.signal });
  }
}

/** Leaves out the services whose state says nothing about the command's success. */
function selectServices(goal: StackGoal, services: readonly ServiceJson[]): ServiceJson[] {
  // The result of a check job appears in the update that it checks.
  const jobs = services.filter(({ JobStatus }) => JobStatus !== undefined);
  const checkJobs = services.map(({ Spec }) =>
    findCheckJob(Spec.Labels ?? {}, (name) =>
      jobs.find((job) => job.Spec.Name?.toLowerCase() === name),
    ),
  );
  return services.filter((service) => {
    const {
      Spec: { Name = "" },
      JobStatus,
    } = service;
    if (checkJobs.includes(service)) return false;
    if (goal.kind !== "rollback") return true;
    // A rollback runs no job.
    return JobStatus === undefined && goal.names.includes(Name);
  });
}

/** A promotion ignores the rollbacks of other services that had ended before it. */
function listExpectedRollbacks(goal: StackGoal, services: readonly ServiceJson[]) {
  if (goal.kind !== "promote") return () => goal.kind === "rollback";
  const ended = services.filter(({ UpdateStatus }) => UpdateStatus?.State === "rollback_completed");
  return (name: string) =>
    !goal.promoted.includes(name) && ended.some(({ Spec }) => Spec.Name === name);
}

/** Throws if the stack's services no longer have the settings that the rollback gave them. */
async function requireRevision(wait: Wait, revision: number | null): Promise<void> {
  const { stack, follower } = wait;
  const latest = (await readPatiently(wait, () => follower.readHistory())).at(-1);
  if (latest?.Revision === revision && !latest.Edited) return;
  throw replaced(stack, revision);
}
