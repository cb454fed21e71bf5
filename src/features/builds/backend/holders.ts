/** Finds the image of a source on the managers, and has it copied to the nodes that must hold it. */
import type { Duplex } from "node:stream";
import { abortable } from "../../../lib/abortable.ts";
import type { Clock } from "../../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import type { Node } from "../../../model/node.ts";
import type { Store, View } from "../../../store/types.ts";
import { Channel, fromFailed } from "../channel.ts";
import { listHolders, nameNode, planHolders } from "../control/nodes.ts";
import type { BaseImageReply, IndexedImage, NodeReply, NodeRequest } from "../model/messages.ts";

/** A manager that takes longer counts as not having the images. */
export const findMsMax = 5_000;
/** @limit Builds: Copy of a built image to another node, in milliseconds. */
export const copyMsMax = 1_800_000;

export type NodeChannel = Channel<NodeReply, NodeRequest | BaseImageReply>;

export interface Nodes {
  readonly ownId: string;
  view(): View;
  connect(node: Node): Promise<NodeChannel>;
}

export interface HeldImage {
  readonly imageId: string;
  /** The IDs of the nodes that have it. */
  readonly holders: readonly string[];
  /** When the base images that the key stands for last got a name, if it records that. */
  readonly keyTime?: number;
}

type FindOptions = Pick<Extract<NodeRequest, { type: "find" }>, "onlyReads">;

export interface NodeDialer {
  ownId(): string;
  /** Opens a connection to the builder of a node, which may be this one. */
  connect(node: Node): Promise<Duplex>;
  readonly clock: Clock;
}

export function connectNodes(dialer: NodeDialer, store: Pick<Store, "view">): Nodes {
  return {
    ownId: dialer.ownId(),
    view: () => store.view(),
    async connect(node) {
      const connection = await dialer.connect(node);
      return new Channel(connection, connection, `node ${nameNode(node)}`, dialer.clock);
    },
  };
}

/** Returns the newest image for each key. */
export async function findImages(
  nodes: Nodes,
  keys: readonly string[],
  signal: AbortSignal,
  options: FindOptions = {},
): Promise<readonly (HeldImage | null)[]> {
  const replies = await Promise.all(
    listHolders(nodes.view()).map(async (node) => ({
      node,
      images: await findOn(nodes, node, keys, signal, options),
    })),
  );
  return keys.map((_, index) => {
    const copies = replies.flatMap(({ node, images }) => {
      const image = images[index];
      return image ? [{ ...image, node }] : [];
    });
    // A worker must not decide which image a source has.
    const [newest] = copies
      .filter(({ node }) => node.manager !== null)
      .sort((a, b) => b.createdAt - a.createdAt || (a.id < b.id ? -1 : 1));
    if (newest === undefined) return null;
    const same = copies.filter(({ id }) => id === newest.id);
    const times = copies.flatMap(({ node, keyTime }) => (node.manager && keyTime) ?? []);
    return {
      imageId: newest.id,
      holders: same.map(({ node }) => node.id),
      ...(times.length > 0 && { keyTime: Math.max(...times) }),
    };
  });
}

/**
 * Resolves when enough nodes hold the image under `keys`. `indexed` are the IDs of the nodes that are
 * known to do so.
 */
export async function holdImage(
  nodes: Nodes,
  image: HeldImage & { readonly name: string; readonly keys: readonly string[] },
  indexed: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  const { candidates, count } = planHolders(nodes.view(), [...image.holders, nodes.ownId]);
  const waiting = candidates.filter(({ id }) => !indexed.includes(id));
  const holding = candidates.filter(({ id }) => indexed.includes(id));
  const problems: string[] = [];
  const copy = async (node: Node, holders: readonly string[]) => {
    try {
      await ask(nodes, node, { ...image, type: "hold", holders }, copyMsMax, signal);
      holding.push(node);
    } catch (error) {
      signal.throwIfAborted();
      if (!(error instanceof ShoalError)) throw error;
      problems.push(`node ${nameNode(node)}: ${errorMessage(error)}`);
    }
  };
  while (holding.length < count && waiting.length > 0) {
    // A worker fetches images only from managers.
    const isNextWorker = waiting[1]?.manager === null && !image.holders.includes(waiting[1].id);
    const next = waiting.splice(0, isNextWorker ? 1 : count - holding.length);
    const holders = [...new Set([...holding.map(({ id }) => id), ...image.holders])];
    await Promise.all(next.map((node) => copy(node, holders)));
  }
  if (holding.length >= count && holding.some(({ manager }) => manager !== null)) return;
  throw failure(
    "unavailable",
    `the image could not be stored on ${count === 1 ? "a manager" : `${count} nodes`}: ${problems.join("; ")}`,
  );
}

export async function findOn(
  nodes: Nodes,
  node: Node,
  keys: readonly string[],
  signal: AbortSignal,
  options: FindOptions,
): Promise<readonly (IndexedImage | null)[]> {
  try {
    const reply = await ask(nodes, node, { type: "find", keys, ...options }, findMsMax, signal);
    return reply.type === "found" ? reply.images : [];
  } catch (error) {
    signal.throwIfAborted();
    // Another manager has a copy.
    if (!(error instanceof ShoalError)) throw error;
    return [];
  }
}

export async function ask(
  nodes: Nodes,
  node: Node,
  request: NodeRequest,
  msMax: number,
  signal: AbortSignal,
): Promise<NodeReply> {
  const timeout = AbortSignal.timeout(msMax);
  const connecting = nodes.connect(node);
  const exchange = async () => {
    const channel = await connecting;
    await channel.send(request);
    return await channel.receiveMessage();
  };
  try {
    const reply = await abortable(exchange(), AbortSignal.any([signal, timeout]));
    if (reply.type === "failed") throw fromFailed(reply);
    return reply;
  } catch (error) {
    if (!timeout.aborted) throw error;
    throw failure("unavailable", `it did not finish within ${msMax / 1_000} seconds`);
  } finally {
    connecting.then(
      (channel) => channel.close(),
      () => {},
    );
  }
}
