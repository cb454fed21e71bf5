/** Waits until all services of a stack are running, and prints their progress. */

import { setTimeout as sleep } from "node:timers/promises";
import { type Cli, printLine } from "../../../cli/cli.ts";
import { filterQuery } from "../../../cli/client.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { failure } from "../../../lib/errors.ts";
import { findCheckJob } from "../../../model/canary.ts";
import type { ServiceJson, TaskJson } from "../../../specs/engine-types.ts";
import { stackLabel } from "../files/stack.ts";
import type { DeploymentJson, RevisionJson } from "../model/stack-plan.ts";
import { stackPath } from "./deploy.ts";
import { computeProgress, type ServiceProgress } from "./progress.ts";

/** The polling interval. */
const pollIntervalMs = 500;
/** How long all services must stay up to count as converged. The Docker CLI uses the same value. */
const stableMs = 5_000;

/** The command that the wait follows. */
export type StackGoal =
  /** Only an operator can continue a held update, so a deployment does not wait for that. */
  | { readonly kind: "deploy" }
  | { readonly kind: "promote"; readonly promoted: readonly string[] }
  | { readonly kind: "rollback"; readonly result: DeploymentJson };

/**
 * Throws `unavailable` on timeout, and `failed-precondition` if a service has failed permanently.
 */
export async function waitForStack(
  cli: Cli,
  stack: string,
  goal: StackGoal,
  timeoutMs: number,
  quiet: boolean,
): Promise<void> {
  const lastPrinted = new Map<string, string>();
  const deadline = cli.now() + timeoutMs;
  let convergedAt: number | null = null;
  let acceptsRollback: ((name: string) => boolean) | undefined;
  for (;;) {
    const { services, getTasks } = await fetchStack(cli, stack);
    acceptsRollback ??= listExpectedRollbacks(goal, services);
    const progress: ServiceProgress[] = [];
    for (const service of selectServices(goal, services)) {
      const { current, outdated } = getTasks(service);
      progress.push(
        computeProgress(service, current, outdated, {
          acceptsRollback: acceptsRollback(service.Spec.Name ?? ""),
          acceptsHold: goal.kind === "deploy",
        }),
      );
    }
    for (const { name, text } of progress) {
      if (!quiet && lastPrinted.get(name) !== text) printLine(cli, `${name}: ${text}`);
      lastPrinted.set(name, text);
    }
    if (goal.kind === "rollback") await requireRevision(cli, stack, goal.result.Revision);
    const failed = progress.filter(({ state }) => state === "failed");
    if (failed.length > 0) {
      throw failure("failed-precondition", `stack ${stack} failed: ${describeProblems(failed)}`);
    }
    const pending = progress.filter(({ state }) => state === "open");
    convergedAt = pending.length > 0 ? null : (convergedAt ?? cli.now());
    if (convergedAt !== null && cli.now() - convergedAt >= stableMs) {
      const isHeld = progress.some((service) => service.isHeld);
      if (!quiet) printLine(cli, `Stack ${stack} ${isHeld ? "has a held update" : "converged"}`);
      return;
    }
    if (cli.now() >= deadline) {
      const details =
        pending.length > 0
          ? describeProblems(pending)
          : "its services are running but have not been stable for long enough";
      throw failure(
        "unavailable",
        `stack ${stack} did not converge within ${timeoutMs / 1000} s: ${details}`,
      );
    }
    await sleep(pollIntervalMs, undefined, { signal: cli.signal });
  }
}

async function fetchStack(cli: Cli, stack: string) {
  const label = { [`${stackLabel}=${stack}`]: true as const };
  const list = <T>(path: string, filters: Record<string, Record<string, true>>) =>
    cli.engine().json<T[]>("GET", path, { query: { filters: filterQuery({ label, ...filters }) } });
  const services = await list<ServiceJson>("/services", {});
  // A task that is created between the two requests must not appear to be outdated.
  const live = await list<TaskJson>("/tasks", { "desired-state": { running: true } });
  const current = await list<TaskJson>("/tasks", { "_up-to-date": { true: true } });
  const currentIds = new Set(current.map(({ ID }) => ID));
  const getTasks = ({ ID: id }: ServiceJson) => ({
    current: current.filter(({ ServiceID }) => ServiceID === id),
    outdated: live.filter(({ ServiceID, ID }) => ServiceID === id && !currentIds.has(ID)),
  });
  services.sort((a, b) => ((a.Spec.Name ?? "") < (b.Spec.Name ?? "") ? -1 : 1));
  return { services, getTasks };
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
    const step = goal.result.Steps.find((one) => one.Kind === "service" && one.Name === Name);
    return step !== undefined && (JobStatus === undefined || step.Action !== "none");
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
async function requireRevision(cli: Cli, stack: string, revision: number | null): Promise<void> {
  const path = stackPath(stack, "history");
  const latest = (await cli.engine().unversionedJson<RevisionJson[]>("GET", path)).at(-1);
  if (latest?.Revision === revision && !latest.Edited) return;
  throw failure(
    "failed-precondition",
    `stack ${stack} does not run revision ${revision}, because another change has replaced it; see "shoal stack history ${stack}"`,
  );
}

/** Describes the services that have not converged, and advises a next step for the first. */
function describeProblems(services: readonly ServiceProgress[]): string {
  const states = services.map(({ name, text }) => `${name}: ${text}`).join("; ");
  return escapeLine(`${states}; see "shoal service explain ${services[0]?.name}"`);
}
