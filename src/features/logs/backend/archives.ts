/** Connects a manager to the log archives of the nodes. */
import type { Duplex } from "node:stream";
import { openEngineConnection } from "../../../io/cluster/client.ts";
import { errorMessage } from "../../../lib/errors.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import { dialNode } from "../../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import type { Node } from "../../../model/node.ts";
import type { View } from "../../../store/types.ts";
import { clusterPaths } from "../../../wire/session.ts";
import { FrameChannel } from "../node/frames.ts";

const concurrentConnectsMax = 32;

export type ArchiveConnector = (node: Node) => Promise<Duplex>;

export interface NodeFailure {
  readonly node: Node;
  /** Completes a sentence whose subject is the node. */
  readonly state: string;
  /** The details, which can name the node's address and files. */
  readonly cause: string | null;
}

export type Connection = { readonly node: Node; readonly channel: FrameChannel } | NodeFailure;

export function createConnector(swarm: Pick<SwarmNode, "identity" | "state">): ArchiveConnector {
  return async (node) => {
    const { id } = node;
    const address = dialNode(swarm.state(), node);
    return await openEngineConnection(address, swarm.identity(), id, clusterPaths.logArchive);
  };
}

/** Returns the nodes that have had a session, and may therefore have run a task. */
export function listNodes(view: View): readonly Node[] {
  return [...view.table("nodes").all()].filter(({ description }) => description !== null);
}

export function hasArchive(node: Node | undefined): boolean {
  return hasLevel(node, featureLevels.operations);
}

export function connectAll(
  nodes: readonly Node[],
  connect: ArchiveConnector,
): Promise<readonly Connection[]> {
  const slots = new Semaphore(concurrentConnectsMax);
  return Promise.all(nodes.map((node) => slots.run(() => connectTo(node, connect))));
}

export async function connectTo(node: Node, connect: ArchiveConnector): Promise<Connection> {
  if (!hasArchive(node)) return { node, state: "runs an earlier release", cause: null };
  if (node.state === "down") return { node, state: "is down", cause: null };
  try {
    return { node, channel: new FrameChannel(await connect(node)) };
  } catch (error) {
    return { node, state: "is not available", cause: errorMessage(error) };
  }
}

export function toFailure(node: Node, error: unknown): NodeFailure {
  return { node, state: "did not finish", cause: errorMessage(error) };
}

export function getNodeName(node: Node): string {
  return node.description?.hostname || node.id;
}

export function describeFailure({ node, state, cause }: NodeFailure, showsCause: boolean): string {
  return `node ${getNodeName(node)} ${state}${cause !== null && showsCause ? ` (${cause})` : ""}`;
}
