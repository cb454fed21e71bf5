/** Asks the nodes which of the swarm's images they have, and sends them their orders. */

import { failure, ShoalError } from "../../../lib/errors.ts";
import { mapInSteps, type Steps } from "../../../lib/steps.ts";
import { listImageNodes } from "../../../manager/control/image-holders.ts";
import type { Node } from "../../../model/node.ts";
import { isDigest } from "../../../specs/image/content-store.ts";
import type { View } from "../../../store/types.ts";
import { ask, copyMsMax, findMsMax, type Nodes } from "../../builds/backend/holders.ts";
import { canSurvey, listCandidates } from "../control/plan.ts";
import type { CopyOrder, SurveyedImage } from "../model/image-copies.ts";

/** The number of nodes that are asked at the same time. */
const surveysMax = 8;
/** The number of nodes with its tasks that are asked about an image that no manager has. */
const taskNodesMax = 2;

/** Each function rejects with a ShoalError if the node fails or takes too long. */
export interface ImageNodes {
  survey(
    node: Node,
    references: readonly string[],
    signal: AbortSignal,
  ): Promise<readonly (SurveyedImage | null)[]>;
  copy(node: Node, order: CopyOrder, signal: AbortSignal): Promise<void>;
}

export interface Replies {
  /** The replies by reference and node ID. */
  readonly images: Map<string, Map<string, SurveyedImage | null>>;
  /** The references about which a node has not replied. */
  readonly incomplete: Set<string>;
}

/** Runs a long read on one view. */
export type Read = <T>(steps: (view: View) => Steps<T>) => Promise<T>;

type Questions = Map<string, { readonly node: Node; readonly references: string[] }>;

export function connectImageNodes(nodes: Nodes): ImageNodes {
  return {
    async survey(node, references, signal) {
      const reply = await ask(nodes, node, { type: "survey", references }, findMsMax, signal);
      const images = reply.type === "surveyed" ? reply.images : null;
      if (Array.isArray(images) && images.length === references.length && images.every(isValid))
        return images;
      throw failure("invalid", "its list of images is malformed");
    },
    async copy(node, order, signal) {
      await ask(nodes, node, { ...order, type: "copy" }, copyMsMax, signal);
    },
  };
}

/** `references` has true for each image that is current. */
export async function surveyImages(
  read: Read,
  nodes: ImageNodes,
  references: ReadonlyMap<string, boolean>,
  signal: AbortSignal,
): Promise<Replies> {
  const replies: Replies = {
    images: new Map([...references.keys()].map((reference) => [reference, new Map()])),
    incomplete: new Set(),
  };
  if (references.size === 0) return replies;
  const askAll = async (list: (view: View) => Steps<Questions>) => {
    const questions = [...(await read(list)).values()];
    const work = async () => {
      for (let next = questions.pop(); next !== undefined; next = questions.pop())
        await askOne(nodes, next.node, next.references, replies, signal);
    };
    await Promise.all(Array.from({ length: surveysMax }, work));
  };
  await askAll((view) => askHolders(view, [...references.keys()]));
  const unfound = [...replies.images].filter(
    ([reference, images]) => references.get(reference) && ![...images.values()].some(Boolean),
  );
  if (unfound.length > 0) await askAll((view) => askTaskNodes(view, unfound));
  return replies;
}

function* askHolders(view: View, references: readonly string[]): Steps<Questions> {
  const questions: Questions = new Map();
  const candidates = listCandidates(view);
  yield* mapInSteps(references, (reference) => {
    const recorded = (view.table("imageCopies").get(reference)?.nodeIds ?? []).flatMap(
      (id) => view.table("nodes").get(id) ?? [],
    );
    for (const node of [...candidates, ...recorded.filter(canSurvey)])
      addQuestion(questions, node, reference);
  });
  return questions;
}

function* askTaskNodes(
  view: View,
  unfound: readonly (readonly [string, ReadonlyMap<string, unknown>])[],
): Steps<Questions> {
  const questions: Questions = new Map();
  for (const [reference, replied] of unfound) {
    const isNew = (node: Node) => canSurvey(node) && !replied.has(node.id);
    for (const node of listImageNodes(view, reference, isNew).slice(0, taskNodesMax))
      addQuestion(questions, node, reference);
    yield;
  }
  return questions;
}

function addQuestion(questions: Questions, node: Node, reference: string): void {
  const references = questions.get(node.id)?.references ?? [];
  questions.set(node.id, { node, references });
  if (references.at(-1) !== reference) references.push(reference);
}

async function askOne(
  nodes: ImageNodes,
  node: Node,
  references: readonly string[],
  replies: Replies,
  signal: AbortSignal,
): Promise<void> {
  try {
    const images = await nodes.survey(node, references, signal);
    for (const [index, reference] of references.entries())
      replies.images.get(reference)?.set(node.id, images[index] ?? null);
  } catch (error) {
    signal.throwIfAborted();
    if (!(error instanceof ShoalError)) throw error;
    for (const reference of references) replies.incomplete.add(reference);
  }
}

/** The fields are not trusted, because workers reply too. */
function isValid(image: Partial<SurveyedImage> | null): boolean {
  if (image === null) return true;
  const { id, createdAt, keys } = image;
  return (
    typeof id === "string" && isDigest(id) && Number.isFinite(createdAt) && Array.isArray(keys)
  );
}
