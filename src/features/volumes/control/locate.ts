/**
 * Decides where a volume is, from the probes of the nodes. That is necessary when a volume becomes a
 * managed one, and after the swarm was recovered from a state that may be older than a move.
 */
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../../store/types.ts";
import type { ProbeResult, VolumeProbe } from "../../../wire/volumes.ts";
import { type ListedCopy, listOldCopies, withoutRoles } from "../model/copies.ts";
import {
  currentOrder,
  lineageOf,
  type ManagedVolume,
  withoutStandbyRun,
} from "../model/managed-volume.ts";
import { toLocation } from "./existing-data.ts";
import { learnFromProbes, reportsCopies } from "./found-spares.ts";
import { findSilentNodes } from "./node-lists.ts";
import { isId } from "./reports.ts";
import { withNewCopy } from "./switch.ts";

/** The probes by node ID. Their fields are not trusted, because any worker can send one. */
export type Probes = ReadonlyMap<string, VolumeProbe>;

interface FoundCopy {
  readonly nodeId: string;
  readonly probe: VolumeProbe;
  /** Null if the copy belongs to another volume of the same name. */
  readonly generation: number | null;
}

/** Returns the actions that make a recovered swarm ask its nodes for every volume before a task starts. */
export function doubtLocations(view: View): ActionGroup {
  return [...view.table("volumes").all()]
    .filter(({ nodeId, state }) => nodeId !== null || state === "unplaced")
    .map((volume) => {
      const backup = volume.backup && { ...volume.backup, job: null };
      const changes = {
        state: "locating",
        problem: null,
        transfer: null,
        epoch: (volume.epoch ?? 0) + 1,
        standbyRuns: withoutStandbyRun(volume),
        backup,
      } as const;
      return updateRow("volumes", volume, changes);
    });
}

/** Returns null while the probe of a node is outstanding. */
export function storeLocation(volume: ManagedVolume, probes: Probes, view: View): Action | null {
  if (volume.state !== "locating" || volume.transfer !== null) return null;
  for (const node of view.table("nodes").all()) {
    const mustRespond = node.state !== "down" && hasLevel(node, featureLevels.storage);
    if (mustRespond && !probes.has(node.id)) return null;
  }
  const current = new Map([...probes].filter(([id]) => view.table("nodes").get(id) !== undefined));
  const isComplete = findSilentNodes(volume, view).every(({ id }) => current.has(id));
  if (volume.nodeId === null) {
    const changes = chooseFirstLocation(current, isComplete, view);
    return changes && updateRow("volumes", volume, changes);
  }
  // An operator can promote a spare copy while a node that is down holds up the search.
  const learned = learnFromProbes(volume, current, view);
  const changes = chooseNewestCopy({ ...volume, ...learned }, current, isComplete, view);
  const isNews = !isDeepEqual(learned, { epoch: volume.epoch, copies: volume.copies });
  return changes !== null || isNews
    ? updateRow("volumes", volume, { ...learned, ...changes })
    : null;
}

/** Empty volumes do not count as data. */
function chooseFirstLocation(
  probes: Probes,
  isComplete: boolean,
  view: View,
): Partial<ManagedVolume> | null {
  const nodesWith = (wanted: ProbeResult) =>
    [...probes].flatMap(([nodeId, { result }]) => (result === wanted ? nodeId : []));
  const inUse = nodesWith("in-use");
  if (inUse.length === 0 && !isComplete) return null;
  return toLocation(inUse.length > 0 ? inUse : nodesWith("data"), view) ?? { state: "unplaced" };
}

function chooseNewestCopy(
  volume: ManagedVolume,
  probes: Probes,
  isComplete: boolean,
  view: View,
): Partial<ManagedVolume> | null {
  const copies = findCopies(volume, probes, view).sort(
    (a, b) => (b.generation ?? 0) - (a.generation ?? 0),
  );
  const [newest, ...others] = copies;
  // A node that is down may have a newer copy, but not one that has replaced a copy in use.
  if (!isComplete && newest?.probe.result !== "in-use") return null;
  if (newest !== undefined && others.some((other) => isRival(other, newest))) {
    const nodeIds = copies.map(({ nodeId }) => nodeId);
    return toLocation(nodeIds, view);
  }
  if (newest === undefined || !isCurrent(newest, volume)) {
    const problem = "no node of the recovered swarm has its current copy";
    return { state: "missing", problem };
  }
  const { nodeId, probe } = newest;
  const copyId = isId(probe.copyId) ? probe.copyId : volume.copyId;
  const isRecorded = nodeId === volume.nodeId && copyId === volume.copyId;
  const next = { nodeId, copyId, state: "adopting", lineage: lineageOf(volume) } as const;
  const changes = isRecorded
    ? { state: next.state, copies: volume.copies }
    : withNewCopy({ ...volume, copies: listOldCopies(volume) }, next, false, view);
  // A copy that is still in place was replaced while its node was away, so it may have other writes.
  const position = { order: currentOrder(volume), takenAt: volume.meta.updatedAt };
  const replaced = others.flatMap(({ nodeId, probe: { copyId } }): ListedCopy[] =>
    isId(copyId) ? [{ nodeId, copyId, role: "replaced", ...position }] : [],
  );
  const unprobed = listOldCopies(changes).filter((old) => !probes.has(old.nodeId));
  const spares = withoutRoles(changes, "moved", "replaced", "expired");
  const generation = Math.max(newest.generation ?? 0, volume.generation + (isRecorded ? 0 : 1));
  return { ...changes, copies: [...spares, ...unprobed, ...replaced], generation };
}

/** Returns true unless `other` was evidently replaced. An operator may have chosen the copy that is in use. */
function isRival(other: FoundCopy, newest: FoundCopy): boolean {
  if (other.generation === null || other.generation === newest.generation) return true;
  return other.probe.result === "in-use" && newest.probe.result !== "in-use";
}

/** A copy without a generation counts if managers have marked it, because the volume was created again. */
function isCurrent({ generation, probe }: FoundCopy, volume: ManagedVolume): boolean {
  return generation === null ? probe.copyId !== undefined : generation >= volume.generation;
}

function findCopies(volume: ManagedVolume, probes: Probes, view: View): FoundCopy[] {
  const storedGeneration = ({ history }: VolumeProbe) =>
    history?.volumeId === volume.id && Number.isSafeInteger(history.generation)
      ? history.generation
      : null;
  const copies = [...probes].flatMap(([nodeId, probe]): FoundCopy[] => {
    if (probe.result === "none") return [];
    const stored = storedGeneration(probe);
    if (probe.copyId === volume.copyId) {
      return [{ nodeId, probe, generation: Math.max(stored ?? 0, volume.generation) }];
    }
    if (probe.copyId !== undefined) return [{ nodeId, probe, generation: stored }];
    if (reportsCopies(nodeId, view) || probe.result === "empty") return [];
    return [{ nodeId, probe, generation: nodeId === volume.nodeId ? volume.generation : null }];
  });
  // A manager that has left the swarm to restore it has released its copy.
  const [nodeId, probe] = [volume.nodeId ?? "", probes.get(volume.nodeId ?? "")];
  const generation = probe === undefined ? null : storedGeneration(probe);
  return copies.length > 0 || !probe || generation === null
    ? copies
    : [{ nodeId, probe, generation }];
}
