/** Decides whether `shoal volume rm` may delete a volume, and on which node. */

import { allData, command, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { lookUp, nodeName } from "../../../manager/common/lookup.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import { byObject } from "../../../model/mentions.ts";
import type { Node } from "../../../model/node.ts";
import { isVolumeName } from "../../../model/volume.ts";
import type { View } from "../../../store/types.ts";
import type { VolumeProbe } from "../../../wire/volumes.ts";
import { findSpareCopy } from "../model/copies.ts";
import { findLastBackup, isInDoubt, type ManagedVolume } from "../model/managed-volume.ts";
import { createDataNodeLookup } from "./existing-data.ts";
import { hostnameOf, servicesUsing } from "./lookup.ts";
import { findNamesakeNodeIds } from "./namesakes.ts";
import { findListedCopies } from "./node-lists.ts";
import { unavailableReason } from "./status.ts";
import { refusal, refuseToDropSpareCopy, requireNoTransfer } from "./volumes.ts";

export interface RemovalRequest {
  readonly name: string;
  /** Selects one of several ordinary volumes with this name. */
  readonly node: string | null;
  readonly isForced: boolean;
}

export interface Removal {
  /** Absent for an ordinary volume. */
  readonly volume: ManagedVolume | undefined;
  /** The node that has the data. It is absent if only the row is left. */
  readonly node: Node | undefined;
}

/** `isVisible` selects the stacks whose ordinary volumes the caller may know of. */
export function planRemoval(
  view: View,
  request: RemovalRequest,
  isVisible: (stack: string) => boolean,
): Removal {
  const { name, isForced } = request;
  if (!isVolumeName(name)) throw failure("invalid", `invalid volume name ${name}`);
  const chosen = request.node === null ? undefined : lookUp(view, "nodes", request.node);
  const volume = findVolume(view, name);
  if (volume === undefined || (chosen !== undefined && chosen.id !== volume.nodeId)) {
    const node = chosen ?? findOrdinaryNode(view, request, isVisible);
    requireReachable(node, name);
    // A copy on another node than that of the service's data is a leftover.
    if (createDataNodeLookup(view)(name).includes(node.id)) refuseIfMounted(name, view);
    return { volume: undefined, node };
  }
  requireNoTransfer(volume, "remove", view);
  refuseIfMounted(name, view);
  if (volume.backup?.job?.kind === "backup") {
    throw refusal("remove", name, "it is being backed up; wait until the backup has ended");
  }
  if (isInDoubt(volume)) throw refusal("remove", name, unavailableReason(volume, view) ?? "");
  if (!isForced) refuseToDropSpareCopy(volume, "remove", view);
  const node = view.table("nodes").get(volume.nodeId ?? "");
  if (node?.silence?.hasLeft === true || volume.state === "missing")
    return { volume, node: undefined };
  if (node !== undefined) requireReachable(node, name);
  return { volume, node };
}

/** Throws unless the removal is forced or loses nothing. `probe` describes the volume on `node`. */
export function checkLoss(
  request: RemovalRequest,
  volume: ManagedVolume | undefined,
  node: Node,
  probe: VolumeProbe,
): void {
  const { name, isForced } = request;
  const location = hostnameOf(node);
  if (volume === undefined && probe.result === "none") throw notFound(request);
  if (probe.result !== "none" && probe.copyId !== volume?.copyId) {
    throw refusal("remove", name, `its copy on ${location} is being replaced; try again later`);
  }
  if (isForced || probe.result === "none" || probe.result === "empty") return;
  const size = volume?.sizeBytes == null ? "" : ` (${Math.ceil(volume.sizeBytes / 1024 ** 2)} MiB)`;
  const flags = ["--force", ...(volume === undefined ? ["--node", location] : [])];
  const advice = say`to delete it, run ${command("volume rm", name, { flags, loses: allData })}`;
  throw refusal(
    "remove",
    name,
    say`its data on ${location}${size} ${describeLoss(volume)}; ${advice}`,
  );
}

/** Returns what a completed removal has done or left, where the name alone would mislead. */
export function describeRemoval(
  { name, node: chosen }: RemovalRequest,
  { volume, node }: Removal,
  view: View,
  isVisible: (stack: string) => boolean,
): readonly string[] {
  if (volume === undefined) {
    return node === undefined || chosen !== null
      ? []
      : [
          `${name} is not a managed volume; the ordinary volume of this name on ${hostnameOf(node)} was deleted`,
        ];
  }
  const isUntouched = node === undefined && volume.nodeId !== null;
  const namesakes = findListedCopies(view, name)
    .filter(
      ({ nodeId, stack }) => isVisible(stack) && findNamesakeNodeIds(volume, view).includes(nodeId),
    )
    .map(({ nodeId }) => nodeName(view, nodeId));
  return [
    ...(isUntouched
      ? [
          `only the record of volume ${name} was removed; any data on ${volume.nodeName} is still there`,
        ]
      : []),
    ...(namesakes.length > 0
      ? [`an ordinary volume named ${name} remains on ${namesakes.slice(0, 10).join(", ")}`]
      : []),
  ];
}

/** The error is the same for a volume that the caller may not know of. */
export function notFound({ name, node }: RemovalRequest): Error {
  return failure("not-found", `volume ${name} not found${node === null ? "" : ` on ${node}`}`);
}

function refuseIfMounted(name: string, view: View): void {
  const [service] = servicesUsing(name, view);
  if (service === undefined) return;
  const reason = say`it is in use ${byObject("service", service.spec.name)}; remove the service first`;
  throw refusal("remove", name, reason);
}

function describeLoss(volume: ManagedVolume | undefined): string {
  if (volume?.keptFrom !== undefined)
    return `may have writes that volume ${volume.keptFrom.name} lacks`;
  const snapshot = volume && findLastBackup(volume)?.snapshot;
  if (snapshot !== undefined) {
    return `is the only copy of all writes since its backup of ${new Date(snapshot.time).toISOString()}`;
  }
  const hasSpare = volume !== undefined && findSpareCopy(volume) !== null;
  return hasSpare
    ? "has no backup, and its spare copies are deleted as well"
    : "is the only copy, and has no backup";
}

function findOrdinaryNode(
  view: View,
  request: RemovalRequest,
  isVisible: (stack: string) => boolean,
): Node {
  const { name } = request;
  const nodes = findListedCopies(view, name)
    .filter(({ stack }) => isVisible(stack))
    .flatMap(({ nodeId }) => view.table("nodes").get(nodeId) ?? []);
  const [first, second] = nodes;
  if (first === undefined) throw notFound(request);
  if (second === undefined) return first;
  const names = nodes.slice(0, 10).map(hostnameOf).sort();
  const advice = say`select one with ${command("volume rm", name, { flags: ["--node", { placeholder: "NODE" }] })}`;
  throw refusal(
    "remove",
    name,
    say`${nodes.length} nodes have a volume of this name (${names.join(", ")}); ${advice}`,
  );
}

function requireReachable(node: Node, name: string): void {
  const location = hostnameOf(node);
  if (node.state !== "ready") {
    const advice = say`wait for the node, or run ${command("node rm", location)} if it is gone for good`;
    throw refusal("remove", name, say`its node ${location} is ${node.state}; ${advice}`);
  }
  if (hasLevel(node, featureLevels.dataSafety)) return;
  const advice = say`upgrade it, or run ${command("volume rm", name)} there`;
  throw refusal("remove", name, say`its node ${location} runs an earlier release; ${advice}`);
}
