/** Describes what a deployment would change, from a rehearsal on a copy of the store. */

import type { StackDefinition } from "../../../backend/stacks.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import type { Steps } from "../../../lib/steps.ts";
import { describeEvictions, describeMoves } from "../../../manager/rehearsal/outcomes.ts";
import { specWarnings } from "../../../manager/spec-warnings.ts";
import { userNamespaceWarnings } from "../../../manager/user-namespace-warnings.ts";
import { labelWarnings } from "../../../model/label-warnings.ts";
import { isJob, type Service, type ServiceSpec } from "../../../model/service.ts";
import { isEquivalentSpec, normalizeSpec } from "../../../model/spec-comparison.ts";
import type { View } from "../../../store/types.ts";
import { redactText } from "../../access/control/redact.ts";
import type { UserSpec } from "../../access/model/user.ts";
import type { LifetimePlan } from "../../expiry/control/deployments.ts";
import { ignoredCountWarnings } from "../../scaling/model/count.ts";
import { describeInitialCopies } from "../../volumes/control/initial-copies/admission.ts";
import {
  labelChangeWarnings,
  missingSecretWarnings,
} from "../../volumes/control/protection-warnings.ts";
import { writerWarnings } from "../../volumes/control/writer-warnings.ts";
import type {
  FieldChangeJson,
  ObjectPlanJson,
  PlanJson,
  PlanWarningJson,
  ServicePlanJson,
} from "../model/stack-plan.ts";
import {
  type DeploymentStep,
  listFileChanges,
  type StepContext,
  visibleRows,
} from "./deployment-steps.ts";
import { withoutImpliedChange } from "./implied-labels.ts";
import { findLostBackups, findLostLogin } from "./lost-protections.ts";
import {
  describeReleaseSteps,
  findIgnoredNetworkChanges,
  findMovedTag,
  findReplacedVolumes,
  findTrafficWarnings,
  findUndoneScaling,
} from "./plan-warnings.ts";
import { findHiddenData, findUnmountedData, refuseEmptyStart } from "./project-data.ts";
import {
  type RehearsedStep,
  rehearseDeployment,
  rehearseSteps,
  ScratchStore,
} from "./rehearsal.ts";
import { archiveSpec } from "./service-revisions.ts";
import { checkSuccessions } from "./succession.ts";
import { compareTasks, noTaskChanges, type TaskChanges } from "./task-changes.ts";

export interface PlanContext extends StepContext {
  /** Compares two normalized specs. `before` is null for a new service. */
  readonly listChanges: (before: ServiceSpec | null, after: ServiceSpec) => FieldChangeJson[];
  /** The stack that the steps come from, unless they restore a revision or change one service. */
  readonly definition?: StackDefinition | undefined;
}

/** A service that the deployment writes. A side is null if the service does not exist there. */
interface ServiceChange {
  readonly before: Service | null;
  readonly after: Service | null;
  readonly tasks: TaskChanges;
}

/** The rows before the deployment, and once its steps are written. */
interface Views {
  readonly current: View;
  readonly written: View;
}

export function* computePlan(
  view: View,
  steps: readonly DeploymentStep[],
  context: PlanContext,
): Steps<Omit<PlanJson, "Token">> {
  const scratch = yield* ScratchStore.copy(view, context.now, true);
  const { lifetime } = context;
  if (lifetime !== undefined) scratch.write([lifetime.group]);
  const rehearsed = yield* rehearseSteps(scratch, steps, context);
  const written = scratch.view();
  const changes = [...listServiceIds(rehearsed)].map((id) => {
    const before = view.table("services").get(id) ?? null;
    const after = written.table("services").get(id) ?? null;
    const name = (after ?? before)?.spec.name ?? "";
    return { before, after, name, isAffected: affectsTasks(before, after) };
  });
  const affected = new Set(changes.flatMap(({ name, isAffected }) => (isAffected ? name : [])));
  const outcome = yield* rehearseDeployment(view, rehearsed, affected, context);
  const findTaskChanges = yield* compareTasks(view, outcome);
  const services: ServicePlanJson[] = [];
  for (const { before, after, name, isAffected } of changes) {
    const tasks = isAffected ? yield* findTaskChanges(name) : noTaskChanges;
    const service = describeService({ before, after, tasks }, { current: view, written }, context);
    const { definition } = context;
    const shown =
      definition === undefined ? service : withoutImpliedChange(service, view, definition);
    services.push(redactService(shown, context.user, outcome.view));
    yield;
  }
  const objects = rehearsed.flatMap((step) => describeObject(view, step));
  return {
    HasChanges:
      lifetime?.isChange === true ||
      [...services, ...objects].some(({ Action }) => Action !== "none"),
    ...(lifetime && describeLifetime(lifetime)),
    Fits: services.every(({ Unschedulable }) => Unschedulable.length === 0),
    Services: services.sort((a, b) => (a.Name < b.Name ? -1 : 1)),
    Objects: objects,
    Warnings: [
      ...(lifetime?.warnings ?? []),
      ...(yield* collectWarnings(view, written, rehearsed, context.now)),
      ...(yield* describeEvictions(view, outcome, context.user)),
      ...(yield* describeMoves(view, outcome, affected, context.user)),
    ],
  };
}

/**
 * Returns the warnings that a plan and a deployment share. `written` contains the steps' writes.
 * Throws if a service would lose sight of its data.
 */
export function* collectWarnings(
  view: View,
  written: View,
  steps: readonly RehearsedStep[],
  now: InstantMs,
): Steps<string[]> {
  checkSuccessions(
    view,
    written,
    steps.map(({ step }) => step),
  );
  const warnings: string[] = [];
  const copies = new Set<string>();
  for (const { step, id } of steps) {
    const add = (texts: readonly string[]) =>
      warnings.push(...texts.map((text) => `${step.kind} ${step.name}: ${text}`));
    if (step.kind === "service") {
      add(specWarnings(written, step.spec));
      add(missingSecretWarnings(step.spec, written));
      for (const line of describeInitialCopies(step.spec, written, now)) copies.add(line);
      // In a stack file, the count is known to apply only to a new service.
      const current = step.origin === "update" ? view.table("services").get(id) : undefined;
      if (current !== undefined) add(ignoredCountWarnings(step.spec, current));
      add(findTrafficWarnings(view, written, id));
      const before = view.table("services").get(id);
      const stored = written.table("services").get(id);
      if (stored !== undefined) add(userNamespaceWarnings(written, stored.spec, before?.spec));
      if (before !== undefined) {
        if (step.origin === "file") refuseEmptyStart(view, before, step.spec);
        add([...findHiddenData(view, before, step.spec), ...findUnmountedData(before, step.spec)]);
        add(findLostLogin(before.spec.labels, step.spec.labels));
        add(findLostBackups(before.spec.task.container.mounts, step.spec.task.container.mounts));
      }
    } else if (step.kind !== "remove-service") add(labelWarnings(step.kind, step.spec.labels));
    const network = step.kind === "network" ? view.table("networks").get(id) : undefined;
    if (network !== undefined && step.kind === "network") {
      warnings.push(...findIgnoredNetworkChanges(network.spec, step.spec));
    }
    yield;
  }
  return [...warnings, ...copies];
}

function describeLifetime({ expiresAt, isChange }: LifetimePlan): Pick<PlanJson, "ExpiresAt"> {
  if (expiresAt !== null) return { ExpiresAt: new Date(expiresAt).toISOString() };
  return isChange ? { ExpiresAt: null } : {};
}

/** Returns the services of the steps, and those that the renewal of a secret or config updates. */
function listServiceIds(steps: readonly RehearsedStep[]): ReadonlySet<string> {
  return new Set(
    steps.flatMap(({ step, id, group }) => {
      if (step.kind === "service" || step.kind === "remove-service") return id === "" ? [] : [id];
      return group.flatMap((action) =>
        action.table === "services" && action.kind === "put" ? [action.row.id] : [],
      );
    }),
  );
}

/** An update that is already in progress continues with or without the deployment. */
function affectsTasks(before: Service | null, after: Service | null): boolean {
  if (before === null || after === null || !isEquivalentSpec(before.spec, after.spec)) return true;
  if (before.specVersion === after.specVersion || isJob(after.spec)) return false;
  return before.updateStatus?.state !== "updating";
}

function describeService(
  { before, after, tasks }: ServiceChange,
  { current, written }: Views,
  context: PlanContext,
): ServicePlanJson {
  const name = (after ?? before)?.spec.name ?? "";
  // A network that the user cannot see keeps its ID.
  const comparable = (view: View, { spec }: Service) =>
    normalizeSpec(archiveSpec(visibleRows(view, context.user), spec));
  const isSame = before !== null && after !== null && isEquivalentSpec(before.spec, after.spec);
  const warnings: PlanWarningJson[] = [];
  if (after !== null) {
    const messages = [
      ...writerWarnings(after.spec, current, written),
      ...labelChangeWarnings(after.spec, current, written),
    ];
    for (const Message of messages) warnings.push({ Kind: "data", Message });
  }
  if (after !== null) warnings.push(...describeReleaseSteps(current, before, after));
  if (before !== null && after !== null) {
    warnings.push(...findMovedTag(before, after), ...findReplacedVolumes(current, before, after));
    if (context.stack !== null) warnings.push(...findUndoneScaling(current, before, after));
    if (before.job?.iteration !== after.job?.iteration) {
      const Message = "the job runs again, and any run that is in progress is stopped";
      warnings.push({ Kind: "job", Message });
    }
  }
  for (const warning of tasks.Warnings) warnings.push(warning);
  const updateAction = isSame && tasks.Tasks.length === 0 ? "none" : "update";
  return {
    Name: name,
    Action: before === null ? "create" : after === null ? "remove" : updateAction,
    Changes:
      after === null || isSame
        ? []
        : context.listChanges(before && comparable(current, before), comparable(written, after)),
    Tasks: tasks.Tasks,
    Unschedulable: tasks.Unschedulable,
    Warnings: [...new Map(warnings.map((warning) => [warning.Message, warning])).values()],
  };
}

/** Removes the names of other stacks' objects. */
function redactService(plan: ServicePlanJson, user: UserSpec | null, view: View): ServicePlanJson {
  if (user === null) return plan;
  const redact = (text: string) => redactText(text, user, view);
  return {
    ...plan,
    Unschedulable: plan.Unschedulable.map((item) => ({ ...item, Reason: redact(item.Reason) })),
    Warnings: plan.Warnings.map((item) => ({ ...item, Message: redact(item.Message) })),
  };
}

function describeObject(view: View, { step, id, action }: RehearsedStep): ObjectPlanJson[] {
  if (step.kind === "service" || step.kind === "remove-service") return [];
  const object = { Kind: step.kind, Name: step.name, Action: action };
  if (step.kind === "network") return [{ ...object, Changes: [] }];
  const existing = view.table(`${step.kind}s`).get(id);
  return [{ ...object, Changes: existing ? listFileChanges(existing.spec, step.spec) : [] }];
}
