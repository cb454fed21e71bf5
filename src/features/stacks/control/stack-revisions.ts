/** Records the deployments of a stack. */

import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Service } from "../../../model/service.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import { keepDecidedCount } from "../../scaling/model/count.ts";
import {
  type ArchivedSpec,
  type RevisionOutcome,
  type RevisionSource,
  revisionsMax,
  type StackRevision,
  stackFileBytesMax,
  stackRevisionBytesMax,
} from "../model/revision.ts";
import { isActivePhase, type RolloutPhase } from "../model/rollout.ts";
import { findStackService } from "./deployment-steps.ts";
import { archiveSpec, matchesRevision, measureJson } from "./service-revisions.ts";
import { listStackOutcomes } from "./stack-outcome.ts";

const phasesAfterWrites: { readonly [P in RolloutPhase]?: RolloutPhase } = {
  writing: "images",
  restoring: "succeeded",
};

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
  source: RevisionSource &
    Partial<
      Pick<StackRevision, "isAbort" | "isImageUpdate" | "rollout" | "services" | "file" | "origin">
    >,
  now: InstantMs,
): ActionGroup {
  const revisions = listStackRevisions(view, stack);
  const latest = revisions.at(-1);
  if (latest !== undefined && latest.number >= number) {
    throw failure("conflict", `another deployment of stack ${stack} has begun; try again`);
  }
  const previous = listStackOutcomes(view, revisions, now).at(-1);
  const previousServices = (previous?.outcome === "deployed" ? [] : (previous?.services ?? [])).map(
    ({ name, outcome }) => ({ name, outcome: toFinalOutcome(outcome) }),
  );
  const inherited = (revisions.find((one) => one.number === source.rollbackTo) ?? latest)?.origin;
  // A client without Git knows only its files.
  const origin = (source.origin ?? inherited) && { files: [], ...inherited, ...source.origin };
  return [
    ...(latest === undefined ? [] : endRollout(latest)),
    insertRow("stackRevisions", {
      services: null,
      file: null,
      ...source,
      ...(origin && { origin }),
      id: `${stack}/${number}`,
      stack,
      number,
      state: "incomplete",
      otherServices: [],
      previousOutcome: previous === undefined ? null : toFinalOutcome(previous.outcome),
      ...(previousServices.length > 0 && { previousServices }),
    }),
    ...revisions.slice(0, 1 - revisionsMax).map((row) => removeRow("stackRevisions", row)),
  ];
}

/** The write also makes the leader's next one for that revision fail. */
function endRollout(revision: StackRevision): ActionGroup {
  const { rollout } = revision;
  if (rollout === undefined || !isActivePhase(rollout.phase)) return [];
  const phase = rollout.phase === "failing" ? "failed" : "superseded";
  return [updateRow("stackRevisions", revision, { rollout: { ...rollout, phase } })];
}

/** Returns the actions that store the result of a revision. `written` is null if a write failed. */
export function finishStackRevision(
  view: View,
  stack: string,
  number: number,
  written: { readonly names: ReadonlySet<string>; readonly file: string | null } | null,
  now: InstantMs,
): { readonly group: ActionGroup; readonly isRestorable: boolean } {
  const row = view.table("stackRevisions").get(`${stack}/${number}`);
  if (row === undefined) return { group: [], isRestorable: false };
  const { rollout } = row;
  if (written === null && rollout !== undefined) {
    const failure = { message: "one of its writes was refused" };
    const failing = { ...rollout, phase: "failing", phaseStartedAt: now, failure } as const;
    const group = [updateRow("stackRevisions", row, { rollout: failing })];
    return { group: rollout.phase === "writing" ? group : [], isRestorable: false };
  }
  // The leader has given up waiting for these writes, and has recorded them.
  if (row.state !== "incomplete") return { group: [], isRestorable: row.services !== null };
  if (written === null) {
    return { group: [updateRow("stackRevisions", row, { state: "failed" })], isRestorable: false };
  }
  const specs = [...view.table("services").by("stack", stack)]
    .filter(({ id }) => rollout?.removals.includes(id) !== true)
    .map(({ spec }) => spec);
  const phase = rollout && phasesAfterWrites[rollout.phase];
  // An abort writes only what it undoes, but its revision stands for the whole one that it restores.
  const restored = row.isAbort && view.table("stackRevisions").get(`${stack}/${row.rollbackTo}`);
  const restoredNames = (restored?.services ?? []).map(({ name }) => name);
  const names = new Set([...written.names, ...restoredNames]);
  const services = specs
    .filter(({ name }) => names.has(name))
    .map((spec) => archiveSpec(view, spec))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  const isRestorable = measureJson(services) <= stackRevisionBytesMax;
  const changes = {
    state: "written",
    services: isRestorable ? services : null,
    otherServices: specs.map(({ name }) => name).filter((name) => !names.has(name)),
    file: measureJson(written.file) <= stackFileBytesMax ? written.file : null,
    ...(phase && { rollout: { ...rollout, phase, phaseStartedAt: now } }),
  } as const;
  return { group: [updateRow("stackRevisions", row, changes)], isRestorable };
}

/** Returns whether the stack's services differ from those that the revision wrote. */
export function hasDrifted(view: View, { stack, services }: StackRevision): boolean {
  return (services ?? []).some((archived) => {
    const service = findStackService(view, stack, archived.name);
    return service === undefined || !matchesWithScale(view, service, archived);
  });
}

function toFinalOutcome(outcome: RevisionOutcome): RevisionOutcome {
  return outcome === "updating" ? "superseded" : outcome;
}

function matchesWithScale(view: View, service: Service, archived: ArchivedSpec): boolean {
  const { mode } = keepDecidedCount(archived, service);
  const isSameScale = JSON.stringify(service.spec.mode) === JSON.stringify(mode);
  return isSameScale && matchesRevision(view, service, archived);
}
