/** Records the deployments of a stack, and selects what a rollback restores. */
import { failure } from "../../lib/errors.ts";
import {
  type ArchivedSpec,
  type RevisionOutcome,
  type RevisionSource,
  revisionsMax,
  type StackRevision,
  stackFileBytesMax,
  stackRevisionBytesMax,
} from "../../model/revision.ts";
import type { Service } from "../../model/service.ts";
import { isEquivalentSpec } from "../../model/spec-comparison.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { type DeploymentStep, findStackService } from "./deployment-steps.ts";
import {
  archiveSpec,
  computeOutcome,
  listServiceRevisions,
  matchesRevision,
  measureJson,
  requireRevision,
  restoreSpec,
} from "./service-revisions.ts";

/** The outcomes of services that determine the outcome of their stack, most important first. */
const notableOutcomes = ["rolled back", "paused", "updating"] as const;

/** Returns the revisions of a stack, oldest first. */
export function listStackRevisions(view: View, stack: string): readonly StackRevision[] {
  return [...view.table("stackRevisions").by("stack", stack)].sort((a, b) => a.number - b.number);
}

/**
 * Returns the actions that begin revision `number`. They fail if another deployment has taken that
 * number, so two deployments cannot both proceed from the same plan.
 */
export function beginStackRevision(
  view: View,
  stack: string,
  number: number,
  source: RevisionSource,
): ActionGroup {
  const revisions = listStackRevisions(view, stack);
  const latest = revisions.at(-1);
  if (latest !== undefined && latest.number >= number) {
    throw failure("conflict", `another deployment of stack ${stack} has begun; try again`);
  }
  const outcome = latest === undefined ? null : computeStackOutcome(view, latest);
  return [
    insertRow("stackRevisions", {
      ...source,
      id: `${stack}/${number}`,
      stack,
      number,
      state: "incomplete",
      services: null,
      otherServices: [],
      file: null,
      previousOutcome: outcome === "updating" ? "superseded" : outcome,
    }),
    ...revisions.slice(0, 1 - revisionsMax).map((row) => removeRow("stackRevisions", row)),
  ];
}

/** Returns the actions that store the result of a revision. `written` is null if a write failed. */
export function finishStackRevision(
  view: View,
  stack: string,
  number: number,
  written: { readonly names: ReadonlySet<string>; readonly file: string | null } | null,
): { readonly group: ActionGroup; readonly isRestorable: boolean } {
  const row = view.table("stackRevisions").get(`${stack}/${number}`);
  if (row === undefined) return { group: [], isRestorable: false };
  if (written === null) {
    return { group: [updateRow("stackRevisions", row, { state: "failed" })], isRestorable: false };
  }
  const specs = [...view.table("services").by("stack", stack)].map(({ spec }) => spec);
  const services = specs
    .filter(({ name }) => written.names.has(name))
    .map((spec) => archiveSpec(view, spec))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  const isRestorable = measureJson(services) <= stackRevisionBytesMax;
  const changes = {
    state: "written",
    services: isRestorable ? services : null,
    otherServices: specs.map(({ name }) => name).filter((name) => !written.names.has(name)),
    file: measureJson(written.file) <= stackFileBytesMax ? written.file : null,
  } as const;
  return { group: [updateRow("stackRevisions", row, changes)], isRestorable };
}

/** Returns the outcome of the stack's latest revision. */
export function computeStackOutcome(view: View, revision: StackRevision): RevisionOutcome {
  if (revision.state !== "written") return revision.state;
  const outcomes = (revision.services ?? []).flatMap((archived) => {
    const service = findStackService(view, revision.stack, archived.name);
    const latest = service && listServiceRevisions(view, service.id).at(-1);
    // A later change of the service is not an outcome of this deployment.
    if (!service || !latest || latest.meta.version > revision.meta.version) return [];
    return [computeOutcome(view, service, archived)];
  });
  return notableOutcomes.find((outcome) => outcomes.includes(outcome)) ?? "deployed";
}

/** Returns whether the stack's services differ from those that the revision wrote. */
export function hasDrifted(view: View, { stack, services }: StackRevision): boolean {
  return (services ?? []).some((archived) => {
    const service = findStackService(view, stack, archived.name);
    return service === undefined || !matchesWithScale(view, service, archived);
  });
}

/**
 * Returns the revision that a rollback restores, and its steps. The rollback removes only services
 * that a later revision added.
 */
export function planStackRollback(
  view: View,
  stack: string,
  number: number | null,
): { readonly target: StackRevision; readonly steps: readonly DeploymentStep[] } {
  const revisions = listStackRevisions(view, stack);
  const target =
    number === null
      ? findPreviousRevision(revisions, stack)
      : requireRevision(revisions, number, `stack ${stack}`);
  if (target.services === null) {
    const reason = target.state === "written" ? "it was too large to store" : "it did not finish";
    throw failure(
      "failed-precondition",
      `cannot roll back stack ${stack} to revision ${target.number}: ${reason}; choose another revision`,
    );
  }
  const kept = new Set([...target.services.map(({ name }) => name), ...target.otherServices]);
  const added = revisions
    .filter((revision) => revision.number > target.number)
    .flatMap(({ services }) => (services ?? []).map(({ name }) => name))
    .filter((name) => !kept.has(name) && findStackService(view, stack, name) !== undefined);
  const steps: DeploymentStep[] = [
    ...[...new Set(added)].map((name) => ({ kind: "remove-service", name }) as const),
    ...target.services.map((archived) => {
      const spec = restoreSpec(view, archived, target.number);
      return { kind: "service", name: spec.name, spec, origin: "revision" } as const;
    }),
  ];
  return { target, steps };
}

/** Returns the newest restorable revision whose services differ from those of the latest one. */
function findPreviousRevision(revisions: readonly StackRevision[], stack: string): StackRevision {
  const current = revisions.at(-1)?.services ?? null;
  const isCurrent = (services: readonly ArchivedSpec[]) =>
    services.length === current?.length &&
    services.every((spec, index) => isEquivalentSpec(spec, current[index] ?? spec));
  const previous = revisions.findLast(({ services }) => services !== null && !isCurrent(services));
  if (previous !== undefined) return previous;
  throw failure(
    "failed-precondition",
    `stack ${stack} has no earlier revision to roll back to; only \`shoal stack deploy\` and the dashboard record the revisions of a stack`,
  );
}

function matchesWithScale(view: View, service: Service, archived: ArchivedSpec): boolean {
  const isSameScale = JSON.stringify(service.spec.mode) === JSON.stringify(archived.mode);
  return isSameScale && matchesRevision(view, service, archived);
}
