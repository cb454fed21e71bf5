/** Decides which nodes are asked about an image, what is recorded, and where its next copy goes. */

import { isDeepEqual } from "../../../lib/deep-equal.ts";
import type { Steps } from "../../../lib/steps.ts";
import { listCurrentImages, listUsedImages } from "../../../manager/control/used-images.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import { hostedManifestId } from "../../../model/hosted-manifest.ts";
import type { Node } from "../../../model/node.ts";
import { conditionsOf, isAvoided } from "../../../model/node-conditions.ts";
import { readImageReference } from "../../../specs/image/retention.ts";
import { getNamedAt } from "../../../specs/image/tag-meaning.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import { listHolders, nameNode } from "../../builds/control/nodes.ts";
import {
  type CopyOrder,
  copiesMin,
  type ImageCopies,
  type SurveyedImage,
} from "../model/image-copies.ts";

/** The length to which the error of a node is cut. */
const errorLengthMax = 200;

export interface ImageFacts {
  readonly reference: string;
  readonly isCurrent: boolean;
  /** The replies by node ID. Null means that the node lacks the image. */
  readonly replies: ReadonlyMap<string, SurveyedImage | null>;
  /** The nodes that were told to make a copy since the last retry, each with its error or null. */
  readonly attempts: ReadonlyMap<string, string | null>;
}

export interface CopyJob {
  readonly nodeId: string;
  readonly order: CopyOrder;
}

export interface ImagePlan {
  /**
   * `unknown`: no node that replied has ever had it. `lost`: only earlier revisions need it, and no
   * node has it any longer. `short`: it has too few copies.
   */
  readonly state: "registry" | "unknown" | "lost" | "short" | "held";
  /** The row, or null if the image needs none. */
  readonly record: Omit<ImageCopies, "meta"> | null;
  readonly job: CopyJob | null;
}

interface Copy {
  readonly node: Node;
  readonly image: SurveyedImage;
}

/** Returns each reference that the swarm needs, with true if it is current. Those come first. */
export function* listNeededImages(view: View): Steps<ReadonlyMap<string, boolean>> {
  const needed = new Map<string, boolean>();
  for (const reference of yield* listCurrentImages(view)) needed.set(reference, true);
  for (const reference of yield* listUsedImages(view))
    if (!needed.has(reference)) needed.set(reference, false);
  return needed;
}

/** A node of an earlier release understands neither a survey nor an order. */
export function canSurvey(node: Node): boolean {
  return node.state !== "down" && hasLevel(node, featureLevels.imageCopies);
}

/** Returns the nodes that may get a copy. */
export function listCandidates(view: View): readonly Node[] {
  return listHolders(view).filter(canSurvey);
}

export function hasLowDisk(node: Node): boolean {
  return conditionsOf(node).some(({ kind }) => ["disk-low", "disk-full", "inodes"].includes(kind));
}

export function planImage(view: View, nodes: readonly Node[], facts: ImageFacts): ImagePlan {
  const { reference, isCurrent, replies } = facts;
  const row = view.table("imageCopies").get(reference);
  const isReleased = !isCurrent && row?.isReleased === true;
  const candidates = isReleased ? nodes.filter(({ manager }) => manager !== null) : nodes;
  const copies = [...replies].flatMap(([nodeId, image]) => {
    const node = view.table("nodes").get(nodeId);
    return node && image ? [{ node, image }] : [];
  });
  if (isInRegistry(view, reference, copies)) return { state: "registry", record: null, job: null };
  const identity = identify(copies, row);
  const silentIds = (row?.nodeIds ?? []).filter(
    (id) => !replies.has(id) && view.table("nodes").get(id) !== undefined,
  );
  if (identity === null) return { state: "unknown", record: null, job: null };
  const holders = copies.filter(({ image }) => image.id === identity.imageId);
  const nodeIds = [...holders.map(({ node }) => node.id), ...silentIds].sort();
  const { imageId, keys, naming } = identity;
  const sources = holders.map(({ node }) => node.id);
  const kind = isCurrent ? "current" : "earlier";
  const order: CopyOrder = { ...identity, reference, kind, holders: sources };
  const canCopy = sources.length > 0 && (naming !== null || !isTag(reference));
  const isShort = lacksCopies(holders, candidates);
  const target = canCopy ? chooseTarget(order, holders, candidates, facts, isShort) : undefined;
  const findProblem = () => {
    if (target !== undefined || sources.length === 0) return row?.problem ?? null;
    return canCopy ? explainShortage(holders, candidates, facts) : workerOnlyProblem;
  };
  const isNamed = naming !== null;
  const problem = isShort ? findProblem() : null;
  const isLost = nodeIds.length === 0 && !isCurrent;
  return {
    state: isLost ? "lost" : isShort ? "short" : "held",
    record: { id: reference, imageId, nodeIds, isCurrent, isReleased, keys, isNamed, problem },
    job: target === undefined ? null : { nodeId: target.id, order },
  };
}

/** Returns the write that makes the row equal to `record`, or null if it is. */
export function writeRecord(
  view: View,
  reference: string,
  record: ImagePlan["record"],
): Action | null {
  const row = view.table("imageCopies").get(reference);
  if (row === undefined) return record && insertRow("imageCopies", record);
  if (record === null) return removeRow("imageCopies", row);
  const { meta: _, ...stored } = row;
  return isDeepEqual(stored, record) ? null : updateRow("imageCopies", row, record);
}

const workerOnlyProblem =
  "no manager has an image with this tag, and a worker cannot decide what a tag means";

function isTag(reference: string): boolean {
  const parsed = readImageReference(reference);
  return parsed !== null && parsed.digest === null;
}

function isManager({ node }: Copy): boolean {
  return node.manager !== null;
}

/** Returns the copies that decide, in the order in which a lookup by name prefers them. */
function rank(copies: readonly Copy[]): readonly Copy[] {
  const place = ({ image }: Copy) => ["tag", "copy", null].indexOf(image.naming);
  return (copies.some(isManager) ? copies.filter(isManager) : copies).toSorted(
    (a, b) =>
      Number(a.image.naming === null) - Number(b.image.naming === null) ||
      getNamedAt(b.image) - getNamedAt(a.image) ||
      place(a) - place(b) ||
      b.image.createdAt - a.image.createdAt ||
      (a.node.id < b.node.id ? -1 : 1),
  );
}

/** A node that got a registry's image from another node takes it for one of the swarm's own. */
function isInRegistry(view: View, reference: string, copies: readonly Copy[]): boolean {
  const { path, digest } = readImageReference(reference) ?? {};
  if (path && digest && view.table("hostedManifests").get(hostedManifestId(path, digest)))
    return true;
  const deciding = isTag(reference) ? rank(copies).slice(0, 1) : rank(copies);
  return deciding.some(({ image }) => !image.isOwn);
}

/** Only managers decide which names and sources an image has. */
function identify(
  copies: readonly Copy[],
  row: ImageCopies | undefined,
): Pick<CopyOrder, "imageId" | "keys" | "naming" | "namedAt"> | null {
  const [first] = rank(copies);
  if (first !== undefined && isManager(first)) {
    const { id: imageId, naming, namedAt } = first.image;
    const same = copies.filter((copy) => isManager(copy) && copy.image.id === imageId);
    const keys = [...new Set(same.flatMap(({ image }) => image.keys))].sort();
    return { imageId, naming, keys, ...(namedAt !== undefined && { namedAt }) };
  }
  const isRecorded =
    row !== undefined &&
    (first === undefined || copies.some(({ image }) => image.id === row.imageId));
  if (isRecorded) {
    return { imageId: row.imageId, keys: row.keys, naming: row.isNamed ? "copy" : null };
  }
  return first === undefined ? null : { imageId: first.image.id, keys: [], naming: null };
}

/** Nodes fetch from managers, so a worker's copy counts only beside that of the only manager. */
function lacksCopies(holders: readonly Copy[], candidates: readonly Node[]): boolean {
  const managerCount = candidates.filter(({ manager }) => manager !== null).length;
  return (
    holders.filter(isManager).length < Math.min(copiesMin, managerCount) ||
    holders.length < Math.min(copiesMin, candidates.length)
  );
}

/** A node that has the image without its names comes first, because it has nothing to fetch. */
function chooseTarget(
  { keys, naming, namedAt = 0 }: CopyOrder,
  holders: readonly Copy[],
  candidates: readonly Node[],
  { isCurrent, replies, attempts }: ImageFacts,
  isShort: boolean,
): Node | undefined {
  const isIndexed = ({ image }: Copy) =>
    keys.every((key) => image.keys.includes(key)) &&
    (naming === null || (image.naming !== null && getNamedAt(image) >= namedAt));
  const untried = candidates.filter(({ id }) => replies.has(id) && !attempts.has(id));
  const holds = ({ id }: Node) => holders.some(({ node }) => node.id === id);
  const indexed = holders.filter(isIndexed);
  const unindexed = untried.find(
    (node) => holds(node) && !indexed.some((copy) => copy.node.id === node.id),
  );
  if (unindexed !== undefined && lacksCopies(indexed, candidates)) return unindexed;
  if (!isShort) return undefined;
  return untried
    .filter((node) => !holds(node) && (isCurrent || !hasLowDisk(node)))
    .filter(({ manager }) => manager !== null || holders.some(isManager))
    .toSorted(
      (a, b) =>
        Number(a.manager === null) - Number(b.manager === null) ||
        Number(isAvoided(a)) - Number(isAvoided(b)),
    )[0];
}

function explainShortage(
  holders: readonly Copy[],
  candidates: readonly Node[],
  { replies, attempts }: ImageFacts,
): string {
  const explain = (node: Node) => {
    const error = attempts.get(node.id)?.slice(0, errorLengthMax);
    if (error !== undefined) return `: ${error}`;
    if (attempts.has(node.id)) return " has removed its copy";
    if (!replies.has(node.id)) return " does not reply";
    return hasLowDisk(node) ? " has too little disk space" : " fetches only from managers";
  };
  return candidates
    .filter(({ id }) => !holders.some(({ node }) => node.id === id))
    .map((node) => `node ${nameNode(node)}${explain(node)}`)
    .join("; ");
}
