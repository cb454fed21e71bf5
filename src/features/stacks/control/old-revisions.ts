/** Finds the images that only old revisions need, and makes those revisions give them up. */
import type { InstantMs } from "../../../lib/clock.ts";
import { eachInSteps, type Steps } from "../../../lib/steps.ts";
import { listCurrentImages } from "../../../manager/control/used-images.ts";
import { listServiceImages } from "../../../model/service-images.ts";
import { checkAbsent, updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import {
  type ArchivedSpec,
  getWrittenMeta,
  type ServiceRevision,
  type StackRevision,
} from "../model/revision.ts";
import { recordsDeployments } from "./deployment/records.ts";
import { listServiceRevisions } from "./service-revisions.ts";
import { listStackRevisions } from "./stack-revisions.ts";
import { listFallbackSpecs } from "./stack-rollback.ts";

export type OldRevision = StackRevision | ServiceRevision;

export interface OldImage {
  readonly revisions: readonly OldRevision[];
  /** The Raft index of the newest of them. */
  readonly index: number;
  /** The name of its stack, or of its service if that has no stack. */
  readonly owner: string;
}

/**
 * Lists the images that only old revisions need, by their references. There are none while a manager
 * of an earlier release could restore a revision without its images.
 */
export function* listOldImages(view: View, now: InstantMs): Steps<ReadonlyMap<string, OldImage>> {
  const images = new Map<string, OldImage>();
  if (!recordsDeployments(view)) return images;
  const recent = yield* listRecentImages(view, now);
  const add = (revision: OldRevision, specs: readonly ArchivedSpec[]) => {
    if (revision.imageRemoval !== undefined) return;
    const { version } = getWrittenMeta(revision);
    for (const spec of specs) {
      for (const reference of listServiceImages(spec)) {
        const { revisions = [], index = 0 } = images.get(reference) ?? {};
        if (recent.has(reference) || revisions.includes(revision)) continue;
        images.set(reference, {
          revisions: [...revisions, revision],
          index: Math.max(index, version),
          owner: getStack(spec.labels) ?? spec.name,
        });
      }
    }
  };
  yield* eachInSteps(view.table("serviceRevisions").all(), (row) => add(row, [row.spec]));
  for (const row of view.table("stackRevisions").all()) {
    add(row, row.services ?? []);
    yield;
  }
  return images;
}

/** Returns the write with which a revision gives up its images. It fails if a deployment has begun since. */
export function giveUpImages(view: View, revision: OldRevision, nodeName: string): ActionGroup {
  const { version, updatedAt } = revision.meta;
  const changes = { imageRemoval: { nodeName, written: { version, updatedAt } } };
  const toNextId = (owner: string, rows: readonly OldRevision[]) =>
    `${owner}/${(rows.at(-1)?.number ?? 0) + 1}`;
  if ("stack" in revision) {
    const nextId = toNextId(revision.stack, listStackRevisions(view, revision.stack));
    return [checkAbsent("stackRevisions", nextId), updateRow("stackRevisions", revision, changes)];
  }
  const nextId = toNextId(revision.serviceId, listServiceRevisions(view, revision.serviceId));
  return [
    checkAbsent("serviceRevisions", nextId),
    updateRow("serviceRevisions", revision, changes),
  ];
}

/** Covers what runs, and what a rollback or an abort restores unless a user names a revision. */
function* listRecentImages(view: View, now: InstantMs): Steps<ReadonlySet<string>> {
  const references = yield* listCurrentImages(view);
  const add = (spec: ArchivedSpec | null | undefined) => {
    for (const image of spec ? listServiceImages(spec) : []) references.add(image);
  };
  yield* eachInSteps(view.table("services").all(), ({ id, previousSpec }) => {
    const rows = listServiceRevisions(view, id);
    add(previousSpec);
    add(rows.at(-1)?.spec);
    add(rows.findLast((_, index) => rows[index + 1]?.previousOutcome === "deployed")?.spec);
  });
  const stacks = new Set<string>();
  yield* eachInSteps(view.table("stackRevisions").all(), ({ stack }) => void stacks.add(stack));
  for (const stack of stacks) {
    for (const spec of listFallbackSpecs(view, stack, now)) add(spec);
    yield;
  }
  return references;
}
